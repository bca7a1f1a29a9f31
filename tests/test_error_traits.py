"""Programs decide by an error's kind and traits; its code is for people and receipts."""

import ast
from collections import defaultdict
from collections.abc import Iterator

import pytest

from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable, marking
from p2p_aios.node.serving import messages
from p2p_aios.rpc.jsonrpc.faults import error_object
from p2p_aios.sdk.transport import fault_of
from p2p_aios.types import gateway
from tests.sources import PACKAGES, nodes_of, python_files, shown

pytestmark = pytest.mark.xdist_group("sources")
BY_CODE = {
    "compute/answers/formats.py": "only what no architecture runs is looked for as a graph",
    "compute/export/figures.py": "why an update was paid, or not",
    "compute/formats/onnx/importing/refusal.py": "a trial's ceiling is no fault of a node",
    "compute/formats/onnx/sandboxed.py": "lists the causes that a sandbox is believed",
    "compute/hub/acting/replies.py": "the JSON-RPC number of an error of MCP, which has no traits",
    "compute/hub/protocols/http.py": "the HTTP status and OpenAI's name that a code is told with",
    "p2p_aios/cli/account/commands.py": "a receipt's code",
    "p2p_aios/node/doctor/machine.py": "names the remedy for a damaged file",
    "p2p_aios/node/transit/parts.py": "a job's record says that it was paid unchecked",
    "p2p_aios/cli/key/commands.py": "says which damage of a file it repairs",
    "p2p_aios/ledger/contracts/queries.py": "the code of a contract",
    "p2p_aios/ledger/compute/declines.py": "a job's record says that it is cancelled",
    "p2p_aios/ledger/compute/escrow.py": "a job's record says that it is cancelled",
    "p2p_aios/ledger/compute/jobs.py": "a job's record says that it is cancelled",
    "p2p_aios/ledger/compute/trainings/seats.py": "a job's record says that it is cancelled",
    "compute/sdk/buying/confidential/advice.py": "a job's record says how its check has ended",
    "compute/sdk/buying/core/following.py": "a job's record says how it has ended",
    "compute/sdk/buying/core/transactions.py": "a receipt's code, or the same at admission",
    "compute/sdk/buying/signed.py": "a job's record says that it was paid unchecked",
    "compute/service/course.py": "waits, or names the remedy, if nobody offers the work",
    "compute/pretrained/bases.py": "names --model as the remedy for a missing model",
    "p2p_aios/ledger/compute/confidential/closing.py": "a job's record says that it is cancelled",
    "testnet/ensemble/stranded.py": "the code of a node's problem, which has no traits",
    "testnet/lab/bench/batch/timed_validator.py": "a receipt's code",
    "compute/sdk/jobs.py": "a job's record says that it is cancelled",
    "compute/sdk/buying/outcomes.py": "a job's record says that it is cancelled",
    "p2p_aios/rpc/batch_api.py": "OpenAI's name that a code is told with",
    "p2p_aios/rpc/http/bodies.py": "the HTTP status that a code is told with",
    "p2p_aios/rpc/jsonrpc/faults.py": "the JSON-RPC number that a code is told with",
    "compute/contributor/data/own_rows.py": "a table that only tasks with features can use",
    "compute/contributor/standalone/contact.py": "after which faults the log says it is back",
    "compute/contributor/refusals.py": "lists the causes that may become public",
    "compute/contributor/studies/part.py": "lists the causes after which a last round may leave",
    "compute/contributor/studies/rounds.py": "only the owner's app is tried again",
    "compute/studies/rounds/member.py": "only too few rows make a round wait for absent sites",
    "compute/hub/strangers.py": "lists the refusals that only a private network gives",
    "compute/sdk/buying/confidential/parts.py": "names --public as the remedy for lack of memory",
    "compute/studies/scoring/questions.py": "which messages of a model may leave a site",
    "p2p_aios/rpc/jsonrpc/registry.py": "tells a misfit of the schema as one of the parameters",
    "p2p_aios/sdk/transactions.py": "a receipt's code",
    "testnet/lab/bench/ledger/contracts.py": "a receipt's code",
    "testnet/lab/bench/network/tx.py": "a receipt's code",
    "p2p_aios/sdk/payments.py": "a receipt's code",
    "compute/export/review.py": "why an update was paid, or not",
    "testnet/lab/bench/learning/train.py": "why an update was paid, or not",
    "testnet/demo/view.py": "why an update was paid, or not",
}


def is_code(node: ast.expr | None) -> bool:
    return isinstance(node, ast.Attribute) and node.attr == "code"


def decides_by_code(node: ast.AST) -> bool:
    match node:
        case ast.Compare():
            return any(map(is_code, [node.left, *node.comparators]))
        case ast.Call(func=ast.Attribute(value=value, attr=attr)):
            return (is_code(value) and attr in ("startswith", "endswith")) or (
                attr == "get" and any(map(is_code, node.args))
            )
        case ast.Subscript(slice=index):
            return is_code(index)
        case ast.Match(subject=subject):
            return is_code(subject)
    return False


def test_nobody_decides_by_code() -> None:
    files = python_files(*PACKAGES)
    found = {shown(path) for path in files if any(map(decides_by_code, nodes_of(path)))}
    assert found == set(BY_CODE), "ask `error.has(Trait.…)`, and declare it where it is raised"


@pytest.mark.parametrize(
    "source",
    [
        'error.code == "a"',
        "x.code in KNOWN",
        'x.code.startswith("a_")',
        "KNOWN.get(x.code)",
        "KNOWN[x.code]",
        "match x.code:\n case _: pass",
    ],
)
def test_the_search_sees(source: str) -> None:
    assert any(map(decides_by_code, ast.walk(ast.parse(source))))


MARKED = {"p2p_aios/sdk/proofs.py"}
"""Here functions mark whatever they raise."""


def raised(path: str) -> Iterator[tuple[tuple[str, str], frozenset[str]]]:
    for file in (each for each in python_files(path) if shown(each) not in MARKED):
        for node in nodes_of(file):
            match node:
                case ast.Call(
                    func=ast.Name(id="Invalid" | "Unavailable" as kind),
                    args=[ast.Constant(value=str() as code), _, *traits],
                ):
                    yield (kind, code), frozenset(map(ast.unparse, traits))


def test_a_package_raises_one_code_with_one_set_of_traits() -> None:
    """Whoever adds a place that raises a code must not forget what programs ask of it."""
    folders = ["ledger", "mempool", "rpc", "store", "sdk", "network", "node/peers", "codec"]
    for folder in folders:
        known: defaultdict[tuple[str, str], set[frozenset[str]]] = defaultdict(set)
        for code, traits in raised(f"p2p_aios/{folder}"):
            known[code].add(traits)
        mixed = {code: traits for code, traits in known.items() if len(traits) > 1}
        assert not mixed, folder


@pytest.mark.parametrize("kind", [Invalid, Unavailable])
def test_traits_survive_every_way(kind: type[AiosError]) -> None:
    fault = kind("nonce_too_low", "use 4", Trait.OUTRUN, Trait.PAST, expected=4)
    ways = [
        fault.again(),
        fault_of(error_object(fault)),
        messages.error_of(messages.refusal_of(fault)),
        gateway.error_of(gateway.failure_of(0, fault)),
    ]
    for back in ways:
        assert (type(back), back.code, back.traits) == (kind, fault.code, fault.traits)
        assert back.has(Trait.PAST, Trait.EARLY)
        assert not back.has(Trait.EARLY)


@pytest.mark.parametrize(
    ("told", "traits"),
    [
        ({"traits": []}, set()),
        ({"traits": ["again", "of_the_future"]}, {Trait.AGAIN}),
    ],
)
def test_unknown_traits_are_left_out(told: dict[str, object], traits: set[Trait]) -> None:
    data = {"code": "busy", "kind": "unavailable", **told}
    assert fault_of({"message": "no", "data": data}).traits == traits


@pytest.mark.parametrize("traits", [5, [[]], None])
def test_garbled_traits_are_a_malformed_answer(traits: object) -> None:
    data = {"code": "busy", "kind": "unavailable", "traits": traits}
    assert fault_of({"message": "no", "data": data}).code == "answer_malformed"


def test_surroundings_add_traits() -> None:
    @marking(Trait.UNPROVEN)
    def check() -> None:
        raise Invalid("node_malformed", "no", Trait.LATER)

    for _ in range(2):
        with pytest.raises(Invalid) as caught:
            check()
        assert caught.value.traits == {Trait.UNPROVEN, Trait.LATER}
