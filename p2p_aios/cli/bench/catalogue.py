"""The benchmarks by name."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Bench:
    """Description of a benchmark. It is here so that the help need not import the benchmark."""

    module: str
    """Its name in `testnet.lab.bench`."""
    measures: str
    takes: str | None = None
    """Option of its function `measure`: `seconds`, `largest`, `environments`, `megabytes`,
    `rows` and `environments`, `attack` and `seconds`, `data` and `work`, `protection`
    and `data`, or `encoder`, `decoder` and `data`."""
    has_page: bool = False
    """Whether its function `write_page` makes a page in Markdown from the figures."""


BENCHES: Final = {
    "finality": Bench(
        "network.finality",
        "time between blocks, and until a transfer is final (four validators)",
        "seconds",
    ),
    "tx": Bench(
        "network.tx", "transfers per second, in steps up to saturation (four validators)", "seconds"
    ),
    "execute": Bench(
        "ledger.execute", "time for the parts of a block: signatures, execution, trie and disk"
    ),
    "contracts": Bench(
        "ledger.contracts", "calls of a token per second, and full blocks of the worst contracts"
    ),
    "node": Bench(
        "network.node", "memory and processor time of idle nodes (four validators)", "seconds"
    ),
    "start": Bench(
        "start", "wall and processor time of a training and of the demo's start", "data"
    ),
    "join": Bench("network.join", "time for a new node to join an old chain with a snapshot"),
    "unpaid": Bench(
        "network.unpaid",
        "effect of 12,000 transactions that cannot be included (four validators)",
        "seconds",
    ),
    "rpc": Bench(
        "network.rpc",
        "requests per second, and the cost of 200 subscribers (one validator)",
        "seconds",
    ),
    "explorer": Bench(
        "network.explorer",
        "cost of 50 open web pages for a node, and times of a page in a browser",
        "seconds",
    ),
    "hostile": Bench(
        "network.hostile", "effect of attacks on the RPC on blocks and on other clients", "attack"
    ),
    "learning": Bench(
        "learning.rounds",
        "rounds of federated learning, beside Flower and pfl",
        "environments",
        has_page=True,
    ),
    "contributors": Bench(
        "learning.contributors",
        "rounds with 50 contributors without Ray, and their bytes and seconds (four validators)",
    ),
    "train": Bench(
        "learning.train", "models from published tables, beside a training in one place", "data"
    ),
    "study": Bench("study", "studies, beside statsmodels and lifelines on the pooled rows", "data"),
    "trees": Bench("trees.parts", "models from sums, beside XGBoost on the pooled rows", "data"),
    "images": Bench(
        "images.parts", "image models from sums, beside PyTorch on the pooled images", "data"
    ),
    "flower": Bench(
        "flower.parts", "a Flower app in a study, beside Flower's own deployment", "environments"
    ),
    "membership": Bench(
        "network.membership", "a private network beside an open one: finality, studies", "data"
    ),
    "fairness": Bench(
        "learning.fairness", "gap between women and men, with and without mitigation", "protection"
    ),
    "private": Bench(
        "private.parts",
        "cost of masks beside Flower, accuracy by ε, hostile members, and an audit of ε",
        "environments",
    ),
    "transformer": Bench(
        "learning.transformer", "the exact pass of pretrained models, beside PyTorch", "encoder"
    ),
    "batch": Bench("batch", "embeddings by one and two workers, beside a local run", "encoder"),
    "tuning": Bench(
        "learning.tuning", "a small fine-tuning, beside a head on the frozen encoder", "encoder"
    ),
    "aggregate": Bench(
        "learning.aggregate", "time to combine 100 updates with a million parameters, for each rule"
    ),
    "hub": Bench(
        "hub.answers", "answers of agents with receipts, and a hub under overload", "seconds"
    ),
    "scan": Bench("data.scan", "reading the files of Bitcoin Core, to find dormant bitcoin"),
    "pump": Bench(
        "data.pump",
        "reading tables of PostgreSQL and SQLite into a dataset, beside other programs",
        "rows",
    ),
    "storage": Bench(
        "data.storage",
        "encrypting, storing and reading objects, also after losses, and the memory",
        "megabytes",
    ),
    "repair": Bench(
        "data.repair",
        "time to replace the lost part of a large file (five storage providers)",
        "megabytes",
    ),
    "trie": Bench("ledger.trie", "updates, proofs and reads of the state trie"),
    "pash": Bench("ledger.pash", "updates, proofs and draws with a million participants"),
    "settle": Bench("ledger.settle", "time to pay the rewards of an epoch to 100,000 contributors"),
    "state": Bench(
        "ledger.state",
        "cost of a block with 5,000 updates as the number of accounts grows",
        "largest",
    ),
    "chain": Bench(
        "ledger.chain", "cost of a block with 20 transfers as the chain grows", "largest"
    ),
    "history": Bench(
        "ledger.history", "cost of the index of accounts as the chain grows", "largest"
    ),
    "committee": Bench(
        "ledger.committee", "cost of a block for each validator as the committee grows", "largest"
    ),
}
