"""What a release says about its frozen chain, and what is in no hash of a block.

queries   for each query of the ledger: questions, with their answers at the tip
fees      for each rule: the least fees of all transactions with its action, added up
printed   the JSON of commands that read
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import MISSING, fields
from itertools import islice, product

from p2p_aios.codec import schema
from p2p_aios.codec.versions import SCHEMA_VERSION
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.inclusion import least_fee
from p2p_aios.rpc.jsonrpc.registry import read_parameters
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block
from p2p_aios.types.contracts import ContractReturned
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.transaction import check_transaction
from tests.releases.freezing.commands import aios
from tests.releases.freezing.stage import KEYS, LiveStage, Stage

ANSWERS_MAX = 30
"""Of one query."""
QUERIES = {query.name: query for query in RULEBOOK.queries}
SOURCES = {
    "id": ("training", "dataset", "task", "job", "offer", "deal", "dispute", "study"),
    "address": ("contract", "provider", "validator", "worker", "site"),
    "number": ("number", "proposal"),
    "name": ("name", "channel"),
    "file": ("map",),
    "work": ("task", "job"),
    "method_name": ("method",),
}
"""The fields of actions and events whose values are tried for a parameter, if not its namesakes."""
READING = (
    *("node status", "chapter list", "validator list", "worker list", "network members", "supply"),
    *("learn list", "learn bases", "learn show {masked_task}", "learn rounds {masked_task}"),
    *("learn why {masked_task}", "worker budget {clinic}", "job show {job}", "data show {dataset}"),
    *("model list", "model show dao/loans", "model fairness dao/loans", "fairness list"),
    *(
        "fairness show 1",
        "gov status",
        "gov list",
        "gov show 1",
        "gov power alice",
        "contract list",
    ),
    *("contract show {escrow}", "contract view {escrow} show", "contract events {escrow}"),
    *("agent list", "agent show 1", "provider list", "pash leaderboard", "account show"),
    *("network invitations", "study list", "job list", "job show {training}"),
    *("verify round --task {masked_task} --round 0", "verify fairness dao/loans --standard 1"),
)


def read_blocks(stage: Stage) -> Iterator[tuple[list, list]]:
    """For each block: its transactions with their receipts, and all its events."""
    store, chain, vocabulary = stage.chain.store, stage.chain.chain_id, RULEBOOK.vocabulary
    for height in range(1, stage.chain.tip.height + 1):
        block = schema.decode(Block, store.read_block(height), BLOCK_BYTES_MAX)
        encoded = store.read_outcome(height)
        outcome = schema.decode(BlockOutcome, encoded, len(encoded), vocabulary)
        sent = (check_transaction(raw, chain, vocabulary) for raw in block.transactions)
        events = [event for part in (outcome, *outcome.receipts) for event in part.events]
        yield list(zip(sent, outcome.receipts, strict=True)), events


def read_events(stage: Stage, kind: type) -> list:
    return [event for _, events in read_blocks(stage) for event in events if type(event) is kind]


def answer(stage: Stage, name: str, question: dict, version: int = SCHEMA_VERSION):
    """As the RPC gives it to a client of this schema version. None if there is no such thing."""
    query = QUERIES[name]
    asked = read_parameters(query.parameters, question)
    view = query.answer(stage.reader, stage.chain.params, asked)
    return None if view is None else schema.to_json(view, query.view, version)


def add_up_fees(stage: Stage) -> dict[str, int]:
    """A replay notices if a fee rises, but not if it falls."""
    rules, fees = defaultdict(dict), Counter()
    for chapter in RULEBOOK.chapters:
        for rule in chapter.rules:
            rules[rule.action][f"{chapter.name} {chapter.version} {rule.action.__name__}"] = rule
    for transactions, _ in read_blocks(stage):
        for transaction, _ in transactions:
            for name, rule in rules[type(transaction.body.action)].items():
                fees[name] += least_fee(stage.chain.params, rule, transaction)
    return fees


def collect(stage: Stage) -> dict:
    values = _gather_values(stage)
    queries = {name: list(islice(_ask(stage, name, values), ANSWERS_MAX)) for name in QUERIES}
    return {"schema": SCHEMA_VERSION, "queries": queries, "fees": add_up_fees(stage)}


async def run_commands(stage: LiveStage, facts: dict) -> dict:
    (escrow,) = (e.contract for e in read_events(stage, ContractReturned) if e.method == "claim")
    names = {"escrow": format_address(escrow), "clinic": format_address(KEYS["clinic 0"].address)}
    has_clinics = "masked_task" in facts
    asked = (line for line in READING if has_clinics or not re.search("{masked|{clinic", line))
    lines = [line.format(**facts, **names) for line in asked]
    return dict(zip(lines, await aios(*lines, url=stage.url), strict=True))


def _gather_values(stage: Stage) -> dict[str, list]:
    """Those of all fields of the chain's events and successful actions, the newest first."""
    values = defaultdict(list, key=["", "00", "01"])
    for transactions, events in read_blocks(stage):
        actions = [sent.body.action for sent, receipt in transactions if receipt.code == "ok"]
        for record in (*actions, *events):
            for name, value in schema.to_json(record).items():
                if value is not None and value not in values[name]:
                    values[name].insert(0, value)
    return values


def _ask(stage: Stage, name: str, values: dict[str, list]) -> Iterator[tuple[dict, object]]:
    needed = [field.name for field in fields(QUERIES[name].parameters) if field.default is MISSING]
    choices = (
        [value for source in SOURCES.get(parameter, (parameter,)) for value in values[source]]
        for parameter in needed
    )
    for choice in {repr(choice): choice for choice in product(*choices)}.values():
        question = dict(zip(needed, choice, strict=True))
        try:
            if (view := answer(stage, name, question)) is not None:
                yield question, view
        except Invalid:
            continue
