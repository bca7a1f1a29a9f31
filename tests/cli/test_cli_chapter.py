"""`aios chapter`: what the chain follows, and the vote of a validator."""

import json
from dataclasses import asdict
from pathlib import Path

import pytest

from p2p_aios.cli.chapter.commands import _parse_edition
from p2p_aios.cli.shell.keyring import add_key
from p2p_aios.cli.shell.session import open_session
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import ChaptersView, list_chapters
from p2p_aios.ledger.compute.records import ComputeParameters
from p2p_aios.ledger.oracle.records import OracleParameters
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk.adoption import ChapterRow, ChapterState, choose_epoch, is_free_vote, list_rows
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.units import AIOS, Amount, Epoch
from tests.cli.conftest import Node, Run
from tests.ledger.world import PARAMS, VALIDATORS, World
from tests.rpc.world import GENESIS, VALIDATOR, make_blocks

DEARER = schema.encode(ComputeParameters(Amount(3 * AIOS), 1200))
LATER = Edition("learning", 9)


@pytest.fixture
def validator(node: Node) -> Node:
    """The node's only validator, who has no coins, is the user's key `validator`."""
    open_session(None, False)
    add_key("validator", VALIDATOR, None)
    return node


def table(run: Run) -> list[list[str]]:
    return [line.split() for line in run("chapter", "list").out.splitlines()]


def test_a_validator_without_coins_adopts_new_parameters(
    run: Run, validator: Node, tmp_path: Path
) -> None:
    assert table(run)[:3:2] == [
        ["chapter", "version", "state", "epoch", "votes", "known"],
        ["compute", "5", "active", "0", "-", "yes"],
    ]
    file = tmp_path / "parameters"
    file.write_bytes(DEARER)
    given = ("compute", "--version=5", "--epoch=9", "--parameters", str(file), "-k", "validator")
    ran = run("chapter", "adopt", *given)
    assert (ran.code, ran.err) == (0, "")
    assert ran.out.splitlines()[-2:] == ["fee       0 AIOS", "vote  compute 5 from epoch 9"]
    assert table(run)[-1] == ["compute", "5", "coming", "9", "-", "yes"]
    with validator.paused():
        first = 9 * GENESIS.params.epoch_blocks + 1
        validator.call(make_blocks, validator.backend, first - validator.backend.chain.tip.height)
        assert table(run)[2] == ["compute", "5", "active", "9", "-", "yes"]
    (_, active, *_) = run("chapter", "list", "--json").json
    assert active["edition"]["parameters"] == DEARER.hex()


@pytest.mark.parametrize(
    ("edition", "warning"),
    [
        (("learning", "--version=9"), "this program does not know version 9 of"),
        (("compute", "--version=5", "--parameters=07"), "'compute' refuses these parameters"),
    ],
)
@pytest.mark.usefixtures("validator")
def test_a_vote_that_may_be_a_mistake_is_warned_about(
    run: Run, edition: tuple[str, ...], warning: str
) -> None:
    ran = run("chapter", "adopt", *edition, "--epoch=1000", "--key=validator")
    assert (ran.code, ran.err.startswith("warning: ")) == (0, True)
    assert warning in ran.err


@pytest.mark.parametrize(
    "wrong",
    [
        ("money", "--version=0"),
        ("m" * 33, "--version=1"),
        ("money", "--version=1", "--parameters=no/such/file"),
        ("money", "--version=1", "--parameters", "00" * 4097),
    ],
)
def test_what_is_no_edition_is_refused_before_a_node_is_asked(
    run: Run, wrong: tuple[str, ...]
) -> None:
    assert run("chapter", "adopt", *wrong).code == 2


def test_parameters_can_be_given_as_json(tmp_path: Path) -> None:
    schedule = OracleParameters(1_798_934_400, 31_557_600, 172_800, 100, 172_800, 7_200)
    file = tmp_path / "oracle.json"
    file.write_text(json.dumps(asdict(schedule)))
    edition = _parse_edition("oracle", 1, str(file))
    assert schema.decode(OracleParameters, edition.parameters) == schedule
    file.write_text("{")
    with pytest.raises(Invalid, match="parameters_unreadable"):
        _parse_edition("oracle", 1, str(file))


def view_of(world: World) -> ChaptersView:
    view = list_chapters.answer(world.state, PARAMS, NoParameters())
    assert view is not None
    return view


def test_votes_of_several_validators() -> None:
    world = World()
    voters = VALIDATORS[:2]
    vote = AdoptChapter(LATER, Epoch(3))
    world.block(*(world.free(voter, vote) for voter in voters))
    chapters = view_of(world)
    assert [is_free_vote(chapters, each.address) for each in VALIDATORS] == [False] * 2 + [True] * 2
    proposed = ChapterRow(LATER, ChapterState.PROPOSED, Epoch(3), votes=2, is_known=False)
    assert [*list_rows(chapters)][-1] == proposed
    # Epoch 2 is possible, but a vote for it would not count together with the others.
    with pytest.raises(Invalid, match="from epoch 3 on") as refused:
        choose_epoch(chapters, LATER, None)
    assert refused.value.code == "epoch_ambiguous"
    assert choose_epoch(chapters, LATER, 3) == 3
    assert choose_epoch(chapters, Edition("money", 2), None) == 2

    world.blocks(PARAMS.epoch_blocks)
    assert choose_epoch(view_of(world), LATER, None) == 3
    world.blocks(PARAMS.epoch_blocks)
    assert [*list_rows(view_of(world))][-1].state is ChapterState.EXPIRED
    assert is_free_vote(view_of(world), voters[0].address)
    assert choose_epoch(view_of(world), LATER, None) == 4
