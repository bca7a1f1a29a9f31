"""The lock of formats sees each kind of break in a small program, and lets growth pass."""

import sys
from types import ModuleType

import pytest

from tests.releases.formats.encodings import Shapes
from tests.releases.formats.lock import Formats, explain, find_breaches, format_lock, parse_lock
from tests.releases.formats.rules import describe_chapters
from tests.releases.formats.settings import describe_settings

RELEASED = """
from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated

from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.ledger.chapter import Chapter, Guard, Rule
from p2p_aios.ledger.table import table
from p2p_aios.types.action import Action
from p2p_aios.units import Amount, Height

class Tone(IntEnum):
    WARM = 1
    COLD = 2

@dataclass
class Wave: pass
@dataclass
class Nod: pass
@dataclass
class Bow: pass

@dataclass
class Greet(Action, tag=900):
    text: Annotated[str, Size(1, 64)]
    tone: Tone
    gesture: Annotated[Wave | Nod, Variants({1: Wave, 2: Nod})]
    tip: Amount
    # greet

@dataclass
class Leave(Action, tag=901): pass

@dataclass
class Guest:
    visits: int

@dataclass
class Door:
    port: Annotated[int, Range(1, 99)] = 80
    # door

@dataclass
class House:
    door: Door
    # house

@dataclass
class Hours:
    closing: int = 22
    # hours

chapters = [
    Chapter("hall", 1, rules=(Rule(Greet, None),), tables=(table(b"x", Guest),)),
    Chapter("yard", 1),
    Chapter("gate", 1, parameters=Hours, has_defaults=True),
]
"""
MODULE = "p2p_aios_example"
ONE, TWO = 'Chapter("hall", 1, rules=(Rule(Greet, None),)', 'Chapter("yard", 1),'
LEAVING = 'Chapter("yard", 1), Chapter("yard", 2, rules=(Rule(Leave, None),)),'
GESTURES = "Wave | Nod, Variants({1: Wave, 2: Nod})"


def formats_of(text, schema):
    module = ModuleType(MODULE)
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, MODULE, module)
        exec(text, vars(module))
        shapes = Shapes()
        sections = describe_chapters(module.chapters, shapes)
        sections |= describe_settings(module.House, "settings of a house", shapes)
        return Formats(schema, sections | shapes.sections)


def changed(text, changes):
    for old, new in changes.items():
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    return text


def complaints(changes, released=RELEASED, schema=1):
    lock = parse_lock(format_lock(formats_of(released, schema)))
    return explain(list(find_breaches(lock, formats_of(changed(released, changes), schema + 1))))


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"# greet": "mood: Annotated[int, Range(0, 3), Since(2)] = 0"},
        {"Range(1, 99)": "Range(0, 200)"},
        {"class Tone": "@members_since(2, 'SHY')\nclass Tone", "COLD = 2": "COLD = 2; SHY = 3"},
        {GESTURES: "Wave | Nod | Bow, Variants({1: Wave, 2: Nod, 3: Bow}, since={3: 2})"},
        {TWO: LEAVING, "tag=901": "tag=901, since=2"},
        {TWO: f'Chapter("porch", 1), {TWO}'},
        {"# hours": "opening: Annotated[int, Since(2)] = 6"},
        {TWO: f'{TWO} Chapter("yard", 2, schema=2, guards=(Guard(Greet, None),)),'},
        {"# door": "bell: bool = False", "# house": "guest: Guest | None = None"},
    ],
    ids=lambda changes: next(iter(changes.values()), "nothing")[:40],
)
def test_growth_passes(changes):
    assert complaints(changes) == ""


@pytest.mark.parametrize(
    ("old", "new", "complaint", "remedy"),
    [
        ("Size(1, 64)", "Size(1, 65)", "`0: text str(1..64)` is now `0: text str(1..65)`", "Since"),
        ("tip: Amount", "tip: Height", "record Greet: `3: tip Amount` is now", "put it back"),
        ("    tip: Amount\n", "", "record Greet: `3: tip Amount` is gone", "put it back"),
        ("    tone: Tone", "    to: int\n    tone: Tone", "`1: tone Tone` is now", "new action"),
        ("# greet", "mood: int = 0", "record Greet: `4: mood int` is new", "Mark it"),
        ("# greet", "mood: Annotated[int, Since(1)] = 0", "`4: mood int` is new", "Mark it"),
        ("Range(1, 99)", "Range(1, 50)", "is now `port: int(1..50)`", "go on reading it"),
        ("visits: int", "visits: bool", "record Guest: `0: visits int` is now", "put it back"),
        ("COLD = 2", "COLD = 2; SHY = 3", "enum Tone: `3: shy` is new", "Mark it"),
        ("COLD = 2", "COOL = 2", "`2: cold` is now `2: cool`", "put it back"),
        ("2: Nod}", "3: Nod}", "`2: Nod` is gone", "put it back"),
        ("2: Nod}", "2: Nod, 3: Bow}", "`3: Bow` is new", "Mark it"),
        ("tag=900", "tag=902", "family Action: `900: Greet` is gone", "put it back"),
        (TWO, LEAVING, "family Action: `901: Leave` is new", "Mark it"),
        ('b"x"', 'b"y"', "chapter hall 1: `table 0x78: Guest` is gone", "keep this version"),
        ('"yard", 1', '"yard", 2', "chapter yard 1: it is gone", "keep this version"),
        ('"yard", 1', '"yard", 1, parameters=Guest', "`parameters: None` is now", "a new one"),
        (ONE, f"{TWO} {ONE}", "chapter yard 1: `runs after hall` is gone", "keep this version"),
        ("port:", "number:", "[door]: `port: int(1..99)` is gone", "go on reading it"),
        ("# house", "roof: str", "`roof: str, required` is new", "needs a default"),
    ],
)
def test_a_break_is_named_with_its_remedy(old, new, complaint, remedy):
    told = complaints({old: new})
    assert complaint in told
    assert remedy in told


@pytest.mark.parametrize(
    ("old", "new", "complaint"),
    [
        ("None),), tables", "None), Rule(Leave, None)), tables", "`action 901: Leave, since 2` is"),
        ('"yard", 1', '"yard", 1, schema=2', "`schema: 1` is now `schema: 2`"),
        ('"yard", 1', '"yard", 1, guards=(Guard(Greet, None),)', "`guards of Greet: 1` is new"),
        ('"yard", 1', '"yard", 1, tables=(table(b"y", Guest),)', "`table 0x79: Guest` is new"),
        ('"yard", 1', '"yard", 1, end_block=print', "`with end_block` is new"),
        (", has_defaults=True", "", "`with has_defaults` is gone"),
        ("closing: int = 22", "closing: int = 23", "`default of closing: 22` is now"),
    ],
)
def test_a_released_version_of_a_chapter_cannot_grow(old, new, complaint):
    told = complaints({old: new, "tag=901": "tag=901, since=2"})
    assert complaint in told
    assert "keep this version and add a new one" in told


@pytest.mark.parametrize(
    ("heading", "old", "new", "is_kept"),
    [
        ("record FeaturesDocument", "0: version int(1..1)", "0: version int(1..2)", True),
        ("record FeaturesDocument", "0: version int(1..1)", "0: version int(2..2)", False),
        ("record FeaturesDocument", "4: clip int(1..127)", "4: clip int(1..255)", False),
        ("record TrainingRecipe", "0: version int(1..1)", "0: version int(1..2)", True),
        ("record AnswerClaim", "0: version int(1..1)", "0: version int(1..2)", False),
        ("machine functions of aios_v1", "fail", "fail\n    random", False),
        ("rules with numbers", "SEAT = 48", "SEAT = 48\n    SEAT_2 = 64", True),
        ("rules with numbers", "SEAT = 48", "SEAT = 64", False),
    ],
)
def test_what_may_grow_depends_on_who_reads_it(heading, old, new, is_kept):
    lock, today = (parse_lock(f"schema 2\n{heading}\n    {entries}") for entries in (old, new))
    assert (list(find_breaches(lock, today)) == []) == is_kept


def test_after_the_next_release_its_marks_and_defaults_are_fixed_and_its_version_is_used_up():
    second = changed(RELEASED, {"# greet": "mood: Annotated[int, Since(2)] = 0\n    # greet"})

    def told(old, new):
        return complaints({old: new}, second, schema=2)

    assert told("# greet", "pace: Annotated[int, Since(3)] = 0") == ""
    assert "schema version 2" in told("# greet", "pace: Annotated[int, Since(2)] = 0")
    assert "is now `4: mood int = 1, since 2`" in told("Since(2)] = 0", "Since(2)] = 1")
    assert "is now `4: mood int = 0, since 3`" in told("Since(2)] = 0", "Since(3)] = 0")
