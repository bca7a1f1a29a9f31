"""Task files for tables, and the commands of their submitter, on a chain in one process."""

import tomllib
from dataclasses import replace
from pathlib import Path

import pyarrow.csv
import pytest

from compute.export.descriptions import short_address
from compute.features.encoding import read_features
from compute.planning.steps import plan_task
from compute.planning.task import make_task
from compute.planning.taskfile import read_task
from compute.privacy.budget import epsilon_for
from p2p_aios.cli.learn.options import parse_wishes
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.tables.reader import read_table
from p2p_aios.types.learning import DeclineSeat, NamedContributor, SeatRefusal
from p2p_aios.types.model import ModelKind
from p2p_aios.types.protection import NO_PROTECTION, Protection
from tests.compute.export.training import TEST, TRAIN, data_of, play_round, register_worker
from tests.ledger.world import key
from tests.rpc import world
from tests.rpc.world import BOB, PEER, WORKER, make_blocks

HOSPITALS = [key(f"hospital {number}").address for number in range(6)]
NAMED = [f"--contributor={format_address(address)}" for address in HOSPITALS]
NET = """
from torch import nn

class Net(nn.Sequential):
    def __init__(self):
        super().__init__(nn.Linear(7, 4), nn.BatchNorm1d(4), nn.Linear(4, 3))
"""


@pytest.fixture(autouse=True)
def tables(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pyarrow.csv.write_csv(TRAIN, "mine.csv")
    pyarrow.csv.write_csv(TEST, "test.csv")


def new(run, *options, label="plan"):
    """With test rows and a protection, unless the options name them."""
    words = " ".join(options)
    test = () if "--test" in words else ("--test", "test.csv")
    is_chosen = any(flag in words for flag in ("--protection", "--epsilon", "--masked"))
    protection = () if is_chosen else ("--protection", "default")
    return run("learn", "new", "--like", "mine.csv", "--label", label, *test, *protection, *options)


def edit(old, text):
    file = Path("task.toml")
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, text, 1))


def submit(run):
    sent = run("learn", "submit", "task.toml", "--key", "alice")
    assert sent.code == 0, sent.err
    return sent.out.split()[1], sent.err


@pytest.mark.parametrize(
    ("label", "options"),
    [
        ("plan", {}),
        ("plan", {"protection": "clip=2,noise=3", "rounds": 4, "name": "mine"}),
        ("age", {"protection": "none", "momentum": 0.9, "weight_decay": 1e-7, "hidden": "5,4"}),
    ],
)
def test_the_file_is_the_planned_task(run, label, options):
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
    made = new(run, *flags, label=label)
    assert made.err.startswith("the test rows and the features become public")
    assert "left out: 'customer_id': an identifier" in made.out
    test = read_table(Path("test.csv"))
    planned = plan_task(test, test, label, [len(TRAIN)], parse_wishes(**options))
    draft = read_task(Path("task.toml"))
    assert (draft.task, set(draft.uploads)) == (planned.task, set(planned.uploads))


@pytest.mark.parametrize(
    ("options", "way_on"),
    [
        ("--like mine.csv --label plan", "may become public with --test"),
        ("--like mine.csv --label plan --protection none", "may become public with --test"),
        ("--label plan --epsilon 1", "may become public with --test"),
        ("--test test.csv --label plan", "give --epsilon for a guarantee"),
        ("--test test.csv --recommend plan --per age", "or else --protection none"),
    ],
)
def test_neither_the_public_rows_nor_the_protection_have_a_default(run, options, way_on):
    assert way_on in run("learn", "new", *options.split()).err
    assert {*map(str, Path().glob("*.*"))} == {"mine.csv", "test.csv"}


def test_a_task_has_nothing_of_the_sample_but_its_rounded_size(run):
    Path("mine.csv").write_text(Path("mine.csv").read_text().replace("senior", "secret"))
    pyarrow.csv.write_csv(read_table(Path("mine.csv"))[:234], "mine.csv")
    assert new(run, *NAMED).code == 0
    alone = "--test test.csv --label plan --rows 230 --protection default -o alone/task.toml"
    assert run("learn", "new", *alone.split(), *NAMED).code == 0
    assert read_task(Path("task.toml")) == read_task(Path("alone/task.toml"))


@pytest.mark.parametrize(
    "options",
    [
        {"epsilon": 3, "delta": 1e-5},
        {"masked": True, "protection": "none", "mask_groups": 2},
        {"masked": True, "epsilon": 1, "colluders": 2, "dropouts": 1},
    ],
)
def test_a_private_file_is_the_planned_task_and_has_nothing_of_the_sample(run, options):
    flags = [f"--{k.replace('_', '-')}" + f"={v}" * (v is not True) for k, v in options.items()]
    flags += NAMED
    Path("mine.csv").write_text(Path("mine.csv").read_text().replace("senior", "secret"))
    assert new(run, *flags, "--test=test.csv", "--rows=1234").code == 0
    test, wishes = read_table(Path("test.csv")), parse_wishes(**options)
    planned = plan_task(test, test, "plan", [1200] * 6, wishes)
    assert read_task(Path("task.toml")).task == make_task(planned, HOSPITALS)
    assert (planned.task.guarantee is None, planned.task.masking is None) == (
        "epsilon" not in options,
        "masked" not in options,
    )


def test_the_file_of_named_sites_has_short_rounds(run):
    made = new(run, *NAMED, "--rows=11000")
    assert "a site with the usual limits needs 3,073 rows" in made.out
    task = read_task(Path("task.toml")).task
    assert (task.rounds, task.patience, task.plan.epochs) == (30, 0, 1)
    assert task.plan.weight_decay == 300_000_000


def test_the_file_keeps_how_its_test_rows_are_read(run):
    Path("test.csv").write_text(Path("test.csv").read_text().replace('"senior"', "secret"))
    Path("there").mkdir()
    assert new(run, "--test", "test.csv", "--missing", "secret", "-o", "there/t.toml").code == 0
    written = tomllib.loads(Path("there/t.toml").read_text())
    assert written["test_file"] == "../test.csv"
    assert written["test_reading"] == {"missing": ["secret"]}
    labelled = sum(plan != "senior" for plan in TEST["plan"].to_pylist())
    assert read_task(Path("there/t.toml")).task.test_rows == labelled


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--rate nan", "--rate must be a number from"),
        ("--hidden 4,x", "--hidden takes widths"),
        ("--model logistic", "is for two classes"),
        ("--optimizer adam --momentum 0.9", "only for --optimizer sgd"),
        ("--protection strong", "protection_malformed"),
        ("--protection epsilon=0", "protection_malformed"),
        ("--delta 1e-5", "delta belongs to an epsilon"),
        ("--epsilon 1 --delta 0.5", "delta must be from"),
        ("--epsilon nan", "epsilon must be from"),
        ("--epsilon 1 --protection none", "can name only a clip"),
        ("--dropouts 1", "needs --masked"),
        ("--masked --epsilon 1 --epochs 2", "one step of sgd"),
        ("--masked --epsilon 1 --test test.csv", "needs the address of each --contributor"),
        (f"--masked --test test.csv {NAMED[0]}", "at least 3 contributors, not 1"),
        (f"--masked --test test.csv --mask-groups 3 {' '.join(NAMED)}", "3 of them need 9, not 6"),
        (f"--masked --test test.csv --colluders 5 {' '.join(NAMED)}", "at most 4 together"),
        (f"--masked --test test.csv {' '.join(NAMED * 2)}", "name each contributor once"),
        ("--name Mine", "name_malformed"),
        ("--rows 999999999", "a contributor can have at most"),
        ("--hidden 9999,9999", "model_too_large"),
        ("-o mine.csv", "output_is_input"),
        ("-o test.csv", "output_is_input"),
    ],
)
def test_a_wrong_wish_writes_nothing(run, options, message):
    made = new(run, *options.split())
    assert made.code
    assert message in made.err
    assert not Path("features.json").exists()


def test_no_note_about_a_column_that_is_not_used(run):
    for name, rows in (("mine.csv", TRAIN), ("test.csv", TEST)):
        codes = pyarrow.array(["x", *map(str, range(len(rows) - 1))])
        pyarrow.csv.write_csv(rows.append_column("ticket", codes), name)
    assert "no plain number" not in new(run, "--kind", "ticket=ignore").err
    assert "no plain number" in new(run, "--kind", "ticket=text", "--force").err


def test_keys_in_human_units(run):
    new(run, "--protection", "none")
    named = f'[{{ address = "{format_address(BOB.address)}", rows = 7 }}]'
    edit("contributors = []", f"contributors = {named}")
    task = read_task(Path("task.toml")).task
    assert task.contributors == (NamedContributor(BOB.address, 7),)
    assert task.protection == NO_PROTECTION
    edit('"none" ', "{ clip = 2, noise = 0.5 }")
    assert read_task(Path("task.toml")).task.protection == Protection(2 * 10**9, 5 * 10**8)
    edit("noise = 0.5", "epsilon = 5")
    noise = read_task(Path("task.toml")).task.protection.noise / 10**9
    assert 4.99 < epsilon_for(noise, task.rounds * task.plan.epochs) <= 5


@pytest.mark.slow
def test_a_module_with_batch_norm_needs_no_protection(run, tmp_path, monkeypatch):
    pytest.importorskip("torch")
    Path("planned_net.py").write_text(NET)
    monkeypatch.syspath_prepend(tmp_path)
    assert "protection_impossible" in new(run, "--module", "planned_net:Net").err
    assert new(run, "--module", "planned_net:Net", "--protection", "none").code == 0
    draft = read_task(Path("task.toml"))
    assert (draft.task.model.kind, len(draft.uploads)) == (ModelKind.RECIPE, 4)
    edit('"none" ', '"default"')
    with pytest.raises(Invalid, match="protection_impossible"):
        read_task(Path("task.toml"))


@pytest.mark.usefixtures("keys")
def test_a_regression_is_cancelled_and_continued(run, node):
    node.call(register_worker, node.backend)
    new(run, "--test", "test.csv", "--protection", "none", label="age")
    id, said = submit(run)
    assert "declines it unless its owner has agreed" in said
    assert said.index("public test rows: ") < said.index("this locks")
    assert f"can take part: {short_address(WORKER.address)}" in said
    task, data = bytes.fromhex(id), data_of(read_features(Path("features.json")), TRAIN)
    refusal = SeatRefusal("too_few_rows", "no\x1b[2J\nway", False)
    with node.paused():
        node.call(play_round, node.backend, task, 0, data)
        node.call(make_blocks, node.backend, 2)
        node.call(node.backend.act, (WORKER, DeclineSeat(task, 1, refusal)))
    assert " AIOS are back" in run("learn", "cancel", id, "--key", "alice").out
    shown = {name: run("learn", name, id).out for name in ("follow", "rounds", "show")}
    for text in (*shown.values(), run("learn", "list").out):
        assert "RMSE " in text
        assert "R² " in text
        assert "correct" not in text
    for name in ("follow", "rounds"):
        assert "declined: too_few_rows: no\\x1b[2J\\nway\n" in shown[name]
        assert "best is round 0" in shown[name]
    assert "its submitter or the DAO has cancelled it" in shown["follow"]
    for words in (
        ", loss ",
        "used in 1 round (0)",
        "paid 10.00 AIOS",
        "always predicting the mean",
    ):
        assert words in shown["follow"]

    Path("task.toml").write_text(
        'start_from = "age"\ntest_file = "test.csv"\nrounds = 1\nbudget = "1"\n'
        'protection = "none"\n'
        "plan = { epochs = 1, batch = 8, learning_rate = 0.01 }"
    )
    first, second = (run("learn", "show", id, "--json").json for id in (id, submit(run)[0]))
    assert second["specification"]["base"] == first["model"]
    assert second["specification"]["parent"] == first["record"]
    assert second["specification"]["features"] == first["specification"]["features"]


@pytest.mark.usefixtures("keys")
def test_who_cannot_take_part(run, node):
    node.call(world.register_worker, node.backend)
    new(run)
    _, said = submit(run)
    assert "protection: clip 4, noise 0.25: no guarantee" in said
    assert "can take part: nobody" in said
    assert f"must update AIOS and join again: {short_address(WORKER.address)}" in said
    old, *absent = (format_address(key.address) for key in (WORKER, BOB, PEER))
    edit("contributors = []", f"contributors = {[old, absent[0]]}")
    error = run("learn", "submit", "task.toml", "--key", "alice", "--json").json["error"]
    assert (error["code"], f"{old} must install" in error["message"]) == ("worker_unfit", True)
    edit(old, absent[1])
    _, said = submit(run)
    assert short_address(BOB.address) in said.partition("have not joined: ")[2]


@pytest.fixture
def old_rules(monkeypatch):
    first = tuple(replace(edition, version=1) for edition in world.GENESIS.chapters)
    monkeypatch.setattr(world, "GENESIS", replace(world.GENESIS, chapters=first))


@pytest.mark.usefixtures("old_rules", "keys", "node")
def test_a_chain_of_version_1_says_how_to_upgrade(run):
    new(run)
    for line in (("submit", "task.toml"), ("cancel", "ab" * 32)):
        assert "aios testnet upgrade" in run("learn", *line, "--key", "alice").err
