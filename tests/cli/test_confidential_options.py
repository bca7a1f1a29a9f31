"""Unfit options of a confidential job are refused before a file, a key or a node is needed."""

import pytest

from compute.sdk.batches import Confidentiality
from p2p_aios import jobs
from p2p_aios.cli.job.confidential import ConfidentialFlags
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.frames.wishes import JobWishes

WORKERS = bytes(20), bytes(range(20))
ONE, OTHER = map(format_address, WORKERS)
ABSENT = ("absent.csv", "--model", "./absent", "-o", "out.jsonl", "--local")


@pytest.mark.parametrize("task", ["embed", "predict", "rerank", "chat"])
def test_the_command_refuses_them(run, task):
    for options, why in (
        (f"--public --worker {ONE}", "--worker does not fit --public"),
        ("--public --check 0", "--check does not fit --public"),
        ("--public --twice", "--twice does not fit --public"),
        ("--public --no-dispute", "--no-dispute does not fit --public"),
        ("--public --confidential", "--confidential does not fit --public"),
        ("--confidential --no-dispute", "needs --worker"),
        (f"--confidential --twice --worker {ONE} --worker {ONE}", "second --worker"),
        ("--confidential --worker=", "--worker takes an address"),
        *((f"--confidential --check={bad}", "a share") for bad in ("10", "-1", "nan", "1/0", "")),
    ):
        assert why in run("job", "run", task, *ABSENT, *options.split()).err


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"confidential": False, "check": 0}, "do not fit `confidential=False`"),
        ({"confidential": False, "workers": []}, "do not fit `confidential=False`"),
        ({"confidential": "no"}, "True or False"),
        ({"dispute": "no"}, "True or False"),
        ({"workers": []}, "at least one"),
        ({"workers": iter([ONE])}, "a list"),
        ({"workers": "bob"}, "takes addresses"),
        ({"workers": ONE, "twice": True}, "`twice=True` needs"),
        ({"dispute": False}, "`dispute=False` needs `workers`"),
        ({"check": "all"}, "`check` must be a share"),
    ],
)
def test_python_refuses_them(options, why):
    with pytest.raises(Invalid, match=f"wish_malformed.*{why}"):
        jobs.embed("absent.csv", model="./absent", local=True, **{"confidential": True} | options)


def test_both_pass_on_each_choice():
    wanted = Confidentiality(WORKERS, 0.25, twice=True, may_dispute=False)
    assert ConfidentialFlags(False, False, [ONE, OTHER], "1/4", True, True).terms() == wanted
    wishes = JobWishes(workers=[ONE, OTHER], check=0.25, twice=True, dispute=False)
    assert wishes.confidentiality() == wanted


def test_a_training_needs_two_workers_and_takes_no_dataset(run):
    train = ("job", "run", "train", "absent.csv", "--label", "y", "-o", "m", "--confidential")
    assert "name a second --worker" in run(*train, "--worker", ONE).err
    assert "confidential_unsupported" in run(*train, "--dataset", "ab" * 32).err
    with pytest.raises(Invalid, match="name a second `workers`"):
        jobs.train("absent.csv", label="y", confidential=True, workers=ONE)
