"""Makes a model folder of each kind that `aios testnet train` can make."""

import os
import shutil
from pathlib import Path
from unittest.mock import patch

from tests.compute.pretrained.tiny import BERT, LLAMA, write_pretrained
from tests.releases.trained.user import BASES, aios_apart

ROUNDS = 3
MODULE = "stored_nets:net"
MODULE_SOURCE = """\
from torch import nn


def net():
    return nn.Sequential(nn.Linear(4, 6), nn.BatchNorm1d(6), nn.ReLU(), nn.Linear(6, 3))
"""
SMALLER = {"hidden_size": 16, "intermediate_size": 24}
"""A process remembers each base that it has opened, so these must not be those of other tests."""
TUNING = "--lora-layers 1 --lora-rank 2 --max-tokens 32 --batch 8"


def learning(label: str, *left_out: str) -> str:
    """The options for one of the labels of the people."""
    ignored = sorted({"approved", "grade", "credit", *left_out} - {label})
    return f"--label {label} " + " ".join(f"--kind {column}=ignore" for column in ignored)


def sites(pattern: str, count: int) -> str:
    test, *own = (f"tables/{pattern.format(number)}" for number in range(1 + count))
    return f"{' '.join(own)} --test {test}"


PEOPLE = "people-{}.csv"
TRAININGS = {
    "open": f"{sites(PEOPLE, 3)} {learning('approved')} --kind note=text --hidden 4 --rate 0.02 "
    "--group sex --group age:30,50 --mitigation penalty --aggregation centered_clipping",
    "noisy": f"{sites(PEOPLE, 2)} {learning('approved', 'note')} --epsilon 4 --model logistic",
    "masked": f"{sites(PEOPLE, 3)} {learning('credit', 'note')} --masked --hidden 4 --group sex",
    "shared": f"{sites(PEOPLE, 4)} {learning('approved', 'note')} --masked --epsilon 2 "
    "--group sex --mitigation reweighing",
    "grouped": f"{sites(PEOPLE, 9)} {learning('grade', 'note')} --masked --mask-groups 3 "
    "--model linear --rate 0.02",
    "topics": f"{sites('texts-{}.csv', 3)} --label intent --kind text=text --model linear "
    "--aggregation median",
    "shop": f"{sites('purchases-{}.csv', 2)} --recommend item --per user --hidden 6",
    "module": f"{sites('points-{}.npz', 2)} --label y --module {MODULE}",
    "intents": f"{sites('texts-{}.csv', 3)} --label intent --base tiny/encoder {TUNING} --masked",
    "assistant": f"{sites('chats-{}.jsonl', 2)} --base bases/decoder {TUNING}",
}


def write_bases(scratch: Path) -> None:
    """The decoder is named by its folder. The encoder is named as if it had been downloaded."""
    Path("stored_nets.py").write_text(MODULE_SOURCE)
    for folder, config in zip(BASES, (BERT, LLAMA), strict=True):
        write_pretrained(Path(folder), config | SMALLER)
    cache, commit = scratch / "models--tiny--encoder", "1" * 40
    shutil.copytree(BASES[0], cache / "snapshots" / commit)
    (cache / "refs").mkdir()
    (cache / "refs" / "main").write_text(commit)
    (absent := cache / ".aios_absent" / commit).mkdir(parents=True)
    for name in ("special_tokens_map.json", "chat_template.jinja", "generation_config.json"):
        (absent / name).touch()


def train(name: str, scratch: Path) -> None:
    with patch.dict(os.environ, HF_HUB_CACHE=str(scratch)):
        aios_apart(
            f"testnet train {TRAININGS[name]} --name {name} --rounds {ROUNDS} --patience 0 "
            f"--with-rounds -o models/{name}"
        )
