"""Makes what needs a network that lasts: examiners, parents, imports, and spent budgets."""

import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import patch

from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key, save_keystore
from tests.releases.trained.training import ROUNDS, learning
from tests.releases.trained.user import aios, aios_apart, running

JOIN_S_MAX = 120
PLAN = "[plan]\nepochs = 2\nbatch = 10\nlearning_rate = 0.05\n"
TERMS = f'rounds = {ROUNDS}\nbudget = "30"\nupdates_min = 2\ncommit_blocks = 240\n'


def train_on_a_network(scratch: Path) -> None:
    """Its epochs are short, so the proofs of these folders lead through several committees."""
    try:
        aios_apart(f"testnet up --dir {scratch}/net --nodes 2 --no-ray --detach")
        with patch.dict(os.environ, aios(f"testnet env --dir {scratch}/net")):
            with _contributing(scratch, "own/limited.csv --epsilon 12", "own/unlimited.csv"):
                _train_examined(scratch)
                _train_child(scratch)
            with _contributing(scratch, "tables/points-1.npz", "tables/points-2.npz"):
                _train_without_features(scratch)
            aios("model import models/open --name imported")
            aios("model export imported -o models/imported")
            aios("node checkpoint --out checkpoint.json")
            aios("model export child -o models/bare")
    finally:
        aios_apart(f"testnet down --dir {scratch}/net")


@contextmanager
def _contributing(scratch: Path, *tables: str) -> Iterator[None]:
    """tables: each with its options."""
    keys = [_new_key(scratch, Path(table.split()[0]).stem) for table in tables]
    with ExitStack() as stack:
        for table, key in zip(tables, keys, strict=True):
            join = f"worker join --standalone --kinds train --allow-any-task --data {table}"
            stack.enter_context(
                running(f"{join} --protection noise --key {key} --folder {key}.folder")
            )
        deadline = time.monotonic() + JOIN_S_MAX
        while len(aios("worker list")) < len(keys):
            assert time.monotonic() < deadline, "the contributors have not joined"
            time.sleep(1)
        yield
        for key in keys:
            aios(f"worker retire --key {key} --drain")


def _new_key(scratch: Path, name: str) -> Path:
    key, file = generate_key(), scratch / f"{name}.pem"
    save_keystore(file, key, None)
    aios(f"tx send {format_address(key.address)} 50")
    return file


def _train_examined(scratch: Path) -> None:
    features, offers = scratch / "features.json", []
    fitted = aios(f"learn features tables/people-0.csv {learning('grade', 'note')} -o {features}")
    with ExitStack() as stack:
        for number in (1, 2, 3):
            key = _new_key(scratch, f"examiner-{number}")
            own = f"--key {key} --folder {key}.folder"
            offer = f"worker offer-rows tables/people-{number}.csv --features {features} --rows 40"
            offers.append(aios(f"{offer} {own}")["id"])
            stack.enter_context(running(f"worker examine {own}"))
        terms = f'name = "examined"\nfeatures = "{features}"\nprotection = "clip=2,noise=4"\n'
        model = f'[model]\nkind = "linear"\nlayers = [{fitted["inputs"]}, 3]\n'
        _submit(scratch, "examined", f"{terms}examiners = {offers}\ntest_rows = 120\n{model}")


def _train_child(scratch: Path) -> None:
    terms = 'name = "child"\nstart_from = "examined"\nprotection = "epsilon=3"\n'
    _submit(scratch, "child", f'{terms}test_file = "{Path("tables/people-0.csv").absolute()}"\n')


def _train_without_features(scratch: Path) -> None:
    aios(f"learn base --layers 4,5,3 --activation sigmoid --out {scratch}/base.bin")
    aios(f"learn shard tables/points-0.npz --out {scratch}/test.bin")
    terms = 'name = "numbered"\nprotection = "default"\n'
    terms += 'base_file = "base.bin"\ntest_shard_file = "test.bin"\n'
    model = '[model]\nkind = "mlp"\nlayers = [4, 5, 3]\nactivation = "sigmoid"\n'
    _submit(scratch, "numbered", f"{terms}momentum = 0.5\n{model}")


def _submit(scratch: Path, name: str, task: str) -> None:
    (scratch / "task.toml").write_text(TERMS + task + PLAN)
    aios_apart(f"learn submit {scratch}/task.toml --follow")
    aios(f"model export {name} --with-rounds -o models/{name}")
