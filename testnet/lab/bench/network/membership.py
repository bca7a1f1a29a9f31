"""`aios bench membership`: a private network beside an open one that is otherwise alike.

Both run all the time, and work in turns: private, open, open, private, and so on. So a change in
the speed of the machine hits both. docs/reference/benchmarks.md lists what differs between them.
"""

import json
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import cycle
from pathlib import Path
from statistics import mean, median, stdev
from tempfile import TemporaryDirectory, mkdtemp
from typing import Final

import trio

from compute.sdk import studies
from compute.sdk.study_folder import save_study
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from testnet.lab.bench import Measured
from testnet.lab.bench.network.founded import WAIT_S_MAX, FoundedNetwork
from testnet.lab.bench.study import HEART
from testnet.lab.bench.usage import node_usage
from testnet.lab.qa.logs import read_blocks
from testnet.traffic import Traffic, Wallet

FOUNDERS: Final = ("north", "east", "south", "west")
RESEARCHER: Final = "University"
TRANSFERS_PER_S: Final = 21
"""No multiple of the rate of blocks, so that transfers meet all moments between two blocks."""
WARM_UP_S: Final = 1.0
TRANSFERS_S: Final = 3.0
TurnFigures = Mapping[str, float]


def measure(data: Path, pairs: int, report: Callable[[str], None] = lambda _: None) -> Measured:
    """The peer is the open network. Raises Invalid(`wish_malformed`), and as `FoundedNetwork`."""
    tables = sorted((data / "sites" / "heart").glob("site-*.csv"))
    if len(tables) < 3:
        raise Invalid("wish_malformed", f"{data} lacks the tables sites/heart/site-*.csv")
    with (
        TemporaryDirectory(prefix="aios-bench-") as folder,
        FoundedNetwork(Path(folder) / "private") as private,
        FoundedNetwork(Path(folder) / "open", is_private=False) as public,
    ):
        sites = {private: _start_private(private, tables), public: _start_open(public, tables)}
        turns: dict[FoundedNetwork, list[TurnFigures]] = {private: [], public: []}
        for pair in range(pairs):
            for network in (public, private) if pair % 2 else (private, public):
                turns[network].append(turn := trio.run(_take_turn, network, sites[network]))
                figures = ", ".join(f"{name} {value:.2f}" for name, value in turn.items())
                report(f"{pair + 1}/{pairs} {network.folder.name}: {figures}")
    return compare_turns(turns[private], turns[public])


def compare_turns(private: Sequence[TurnFigures], public: Sequence[TurnFigures]) -> Measured:
    """Medians of the turns, and the geometric mean of the pairs' ratios with its standard error."""
    figures, peers = {}, {}
    for name in private[0]:
        ours, theirs = [turn[name] for turn in private], [turn[name] for turn in public]
        figures[name], peers[f"open_{name}"] = round(median(ours), 2), round(median(theirs), 2)
        logs = [math.log(own / other) for own, other in zip(ours, theirs, strict=True)]
        stem, ratio = name.rpartition("_")[0], math.exp(mean(logs))
        figures[f"{stem}_ratio"] = round(ratio, 3)
        figures[f"{stem}_ratio_error"] = round(ratio * stdev(logs) / math.sqrt(len(logs)), 3)
    return figures, peers


def _start_private(network: FoundedNetwork, tables: Sequence[Path]) -> list[str]:
    """Returns the sites. With the first study, they confirm their partners."""
    network.found(*FOUNDERS)
    network.run(RESEARCHER, "init", "--invite", network.invite(RESEARCHER, "researcher"))
    names = [table.stem for table in tables]
    for name, table, node in zip(names, tables, _own_nodes(network), strict=False):
        network.start_site(name, table, node, "--invite", network.invite(name, "site"))
    study = _submit_first(network, names)
    for name in names:
        network.until_logged(name, "worker", "waits (regress")
        (request,) = json.loads(network.run(name, "worker", "requests", "--json"))
        network.run(name, "worker", "approve", study, "--fingerprint", request["fingerprint"])
        network.run(name, "worker", "allow", "--submitter", RESEARCHER, "--kind", "regress")
    network.run(RESEARCHER, "study", "follow", study)
    return names


def _start_open(network: FoundedNetwork, tables: Sequence[Path]) -> list[str]:
    network.found(*FOUNDERS)
    first, names = next(_own_nodes(network)), [table.stem for table in tables]
    addresses = []
    for name in (RESEARCHER, *names):
        made = network.run(name, first, "--json", "init", "--no-passphrase")
        addresses.append(address := json.loads(made)["address"])
        network.run(FOUNDERS[0], first, "tx", "send", address, 1000, "--key=node/owner.pem")
    researcher, *sites = addresses
    options = ["--allow-study=all", "--kinds=train", f"--allow-submitter={researcher}"]
    for name, table, node in zip(names, tables, _own_nodes(network), strict=False):
        network.start_site(name, table, node, *options, *(f"--partner={site}" for site in sites))
    network.run(RESEARCHER, "study", "follow", _submit_first(network, names, sites))
    return sites


def _own_nodes(network: FoundedNetwork) -> Iterator[str]:
    """One option for each site. With a choice of nodes, chance would decide which sites share one,
    and so how many vectors travel between nodes."""
    return cycle(f"--rpc={url}" for url in network.urls.values())


def _submit_first(network: FoundedNetwork, names: list[str], addresses: Sequence[str] = ()) -> str:
    """This study is not measured. Returns its id."""
    for name in names:
        network.until_logged(name, "worker", "studies on offer")
    words = "study", "regress", "--detach", "--family=logistic", f"--formula={HEART}"
    told = network.run(RESEARCHER, "--json", *words, *(f"--site={s}" for s in addresses or names))
    return str(json.loads(told.splitlines()[0])["study"])


async def _take_turn(network: FoundedNetwork, sites: Sequence[str]) -> TurnFigures:
    """The clients are new, so a study includes the researcher's handshake and sign-in."""
    figures = await _time_transfers(network)
    key = load_keystore(next((network.folder / RESEARCHER).glob("home/keys/*.pem")), None)
    order = studies.order_study("regress", formula=HEART, family="logistic")
    url, ca_file = network.urls[FOUNDERS[0]], network.certificate(FOUNDERS[0])
    begun_s, cpu_s = time.perf_counter(), node_usage(network.pids).cpu_s
    with trio.fail_after(WAIT_S_MAX):
        async with Client(url, signer=key, ca_file=ca_file) as client:
            named = await studies.find_sites(client, sites)
            study = await studies.submit_study(client, key, order, named)
            await studies.follow_study(client, study, key)
            await save_study(client, study, key, mkdtemp(dir=network.folder))
    figures["study_s"] = time.perf_counter() - begun_s
    return figures | {"study_cpu_s": node_usage(network.pids).cpu_s - cpu_s}


async def _time_transfers(network: FoundedNetwork) -> dict[str, float]:
    wallets, took_s = [], list[float]()
    for name, url in network.urls.items():
        folder = network.folder / name / "node"
        owner, validator = (
            load_keystore(folder / f"{n}.pem", None) for n in ("owner", "validator")
        )
        wallets.append(Wallet(owner, url, validator.address, network.certificate(name)))
    with trio.fail_after(WAIT_S_MAX):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(Traffic(took_s.append).run, wallets, TRANSFERS_PER_S)
            for seconds in (WARM_UP_S, TRANSFERS_S):
                took_s.clear()
                begun_s = time.time()
                while not took_s:
                    await trio.sleep(seconds)
            nursery.cancel_scope.cancel()
    blocks = read_blocks("".join(network.read_log(name, "node") for name in network.urls))
    lags_ms = [block.lag_ms for block in blocks if block.final_s > begun_s]
    return {"transfer_finality_ms": 1000 * median(took_s), "block_finality_ms": median(lags_ms)}
