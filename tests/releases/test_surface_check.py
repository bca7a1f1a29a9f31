"""The check of the surface sees each kind of break in a small program, and lets growth pass.

What the describer must search for is taken out of a real release.
"""

import shutil
import sys
from pathlib import Path
from types import ModuleType

import pytest
import typer

from tests.releases.old_program import Program, share_release
from tests.releases.surface.encodings import Shapes
from tests.releases.surface.interfaces import describe_command, describe_method, describe_settings
from tests.releases.surface.lock import Surface, explain, find_breaches, format_lock, parse_lock
from tests.releases.surface.names import describe_names
from tests.releases.surface.rules import describe_chapters

RELEASED = """
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from typing import Annotated

import typer

from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.ledger.chapter import Chapter, Guard, Rule
from p2p_aios.ledger.table import table
from p2p_aios.rpc.jsonrpc.registry import method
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
class Ask:
    name: Annotated[str, Size(1, 8)]
    limit: Annotated[int, Range(1, 100)] = 10
    # ask

@dataclass
class Reply:
    count: int
    # reply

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
methods = [method("guest.count", Ask, Reply)(None)]

class Shape(StrEnum):
    ROUND = "round"
    FLAT = "flat"

app = typer.Typer(add_completion=False)

@app.command("knock")
def knock(
    who: str, times: Annotated[int, typer.Option("--times", "-t")] = 1, shape: Shape = "flat"
): pass

@app.command()
def ring(loud: bool = False): pass

async def visit(host, gift=None, *, hurry=False): pass

class Butler:
    def __init__(self, name): pass
    def open(self, door): pass
"""
MODULE = "p2p_aios_example"
IMPORTED = (f"{MODULE}:visit", f"{MODULE}:Butler")
ONE, TWO = 'Chapter("hall", 1, rules=(Rule(Greet, None),)', 'Chapter("yard", 1),'
LEAVING = 'Chapter("yard", 1), Chapter("yard", 2, rules=(Rule(Leave, None),)),'
GESTURES = "Wave | Nod, Variants({1: Wave, 2: Nod})"

JOBS, API, HUB = "p2p_aios/types/node_jobs.py", "compute/service/batch_api", "compute/hub"
RENAMINGS = (
    ("p2p_aios/rpc/methods/node_jobs.py", "job.cancel", "rpc job.cancel"),
    (JOBS, "request_id", "rpc job.run"),
    (JOBS, "trials", "record JobResults"),
    (JOBS, "output.jsonl", "http files of a job"),
    ("compute/fitting/options.py", "lora_rank", "record FitOptions"),
    ("compute/batch/columns.py", "probability_", "http words of the rows of jobs"),
    ("compute/batch/writing.py", "is_cut", "http words of the rows of jobs"),
    ("compute/batch/chats.py", "status_code", "http fields of the rows of jobs"),
    ("p2p_aios/rpc/batch_api.py", "/cancel", "http routes"),
    (f"{API}/calls.py", "completion_window", "http parameters of the Batch API"),
    (f"{API}/calls.py", "has_more", "http fields of the Batch API"),
    (f"{API}/shelf.py", "created_at", "http fields of the Batch API"),
    (f"{API}/batches.py", "output_file_id", "http fields of the Batch API"),
    (f"{API}/batches.py", "finalizing", "http words of the Batch API"),
    (f"{HUB}/protocols/rerank.py", "/v2/rerank", "http routes of a hub"),
    (f"{HUB}/protocols/rerank.py", "return_documents", "http parameters of rankings"),
    ("compute/answers/rankings.py", "relevance_score", "http fields of rankings"),
    (f"{HUB}/acting/file.py", "secret_env", "settings of tools with a command"),
    (f"{HUB}/acting/file.py", "tool_seconds", "settings of tools with the highest limits"),
    ("compute/contributor/config.py", "left_out", "settings of a site [data]"),
)
"""A file of 0.13.1, a name in it, and the section that must notice if that name is lost."""
DESCRIBING = """
from compute.fitting.options import FitOptions
from tests.releases.surface import describe, interfaces as it

shapes = it.Shapes()
shapes.name(FitOptions)
sections = {f"rpc {name}": it.describe_method(it.METHODS[name], shapes) for name in it.METHODS}
sections["http routes"] = it.listing(it.list_routes(it.NODE))
sections["http routes of a hub"] = it.listing(it.list_routes(it.HUB))
sections |= describe.describe_plain_json({}) | describe.describe_owner_files(shapes)
print(describe.format_lock(describe.Surface(4, sections | shapes.sections)), end="")
"""
"""Only these sections, because the others need all modules."""


def surface_of(text, schema):
    module = ModuleType(MODULE)
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, MODULE, module)
        exec(text, vars(module))
        shapes = Shapes()
        sections = describe_chapters(module.chapters, shapes)
        sections |= {f"rpc {one.name}": describe_method(one, shapes) for one in module.methods}
        sections |= describe_command(typer.main.get_command(module.app), "house")
        sections |= describe_settings(module.House, "settings of a house", shapes)
        sections |= describe_names(IMPORTED)
        return Surface(schema, sections | shapes.sections)


def changed(text, changes):
    for old, new in changes.items():
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    return text


def complaints(changes, released=RELEASED, schema=1):
    lock = parse_lock(format_lock(surface_of(released, schema)))
    return explain(list(find_breaches(lock, surface_of(changed(released, changes), schema + 1))))


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"# greet": "mood: Annotated[int, Range(0, 3), Since(2)] = 0"},
        {"# reply": "more: Annotated[Bow | None, Since(2)] = None"},
        {"class Tone": "@members_since(2, 'SHY')\nclass Tone", "COLD = 2": "COLD = 2; SHY = 3"},
        {GESTURES: "Wave | Nod | Bow, Variants({1: Wave, 2: Nod, 3: Bow}, since={3: 2})"},
        {TWO: LEAVING, "tag=901": "tag=901, since=2"},
        {TWO: f'Chapter("porch", 1), {TWO}'},
        {"# hours": "opening: Annotated[int, Since(2)] = 6"},
        {TWO: f'{TWO} Chapter("yard", 2, schema=2, guards=(Guard(Greet, None),)),'},
        {"# ask": "after: int | None = None"},
        {"Range(1, 100)": "Range(0, 200)", "Size(1, 8)]": "Size(1, 8)] | None = None"},
        {"(None)]": "(None), method('guest.list', Ask, Bow)(None)]"},
        {"# door": "bell: bool = False", "# house": "guest: Guest | None = None"},
        {'"-t")]': '"-t", "--count")]', "loud: bool = False": "loud: bool = False, to: int = 1"},
        {"who: str,": "who: list[str],", 'FLAT = "flat"': 'FLAT = "flat"; TALL = "tall"'},
        {'shape: Shape = "flat"': 'shape: str = "flat"'},
        {'@app.command("knock")': '@app.command("tap")\n@app.command("knock", hidden=True)'},
        {"(host, gift=None, *, hurry=False)": "(host=None, gift=None, hurry=False, late=False)"},
        {"def visit(": "def call_on(", "class Butler": "visit = call_on\nclass Butler"},
        {"    def open(": "    def close(self, door): pass\n    def open("},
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
        ("# reply", "total: int = 0", "record Reply: `1: total int` is new", "Mark it"),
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
        ("guest.count", "guests.count", "rpc guest.count: it is gone", "new method"),
        ("= 10\n", "\n", "is now `1: limit int(1..100), required`", "with a default"),
        ("Range(1, 100)", "Range(1, 50)", "is now `1: limit int(1..50)`", "new method"),
        ("    limit:", "    page: int = 0\n    limit:", "is now `1: page int`", "at the end"),
        ("Ask, Reply)", "Ask, Reply | None)", "`answer: -> Reply` is now", "new method"),
        ("Ask, Reply)", "Ask, Reply, needs_token=True)", "`needs no token` is gone", "Keep it"),
        ("port:", "number:", "[door]: `port: int(1..99)` is gone", "go on reading it"),
        ("# house", "roof: str", "`roof: str, required` is new", "needs a default"),
        ('"knock")', '"tap")', "command house knock: it is gone", "alias"),
        (', "-t"', "", "command house knock: `-t: value` is gone", "alias"),
        ('"-t")] = 1', '"-t")]', "is now `--times: value, required`", "default"),
        ("who: str,", "who: str, why: str,", "`argument 1: value, required` is new", "default"),
        ("loud: bool", "loud: int", "`--loud: flag` is now `--loud: value`", "alias"),
        ('ROUND = "round"', "", "`--shape: value round flat` is now", "alias"),
        ("def visit(", "def call_on(", ":visit: it is gone", "Leave an alias"),
        ("async def visit", "def visit", "`(): -> awaitable` is now", "Leave an alias"),
        ("(host, gift", "(host, day=0, gift", "is now `gift: position 2`", "at the end"),
        ("gift=None, *,", "*, gift=None,", "is now `gift: keyword`", "at the end"),
        ("hurry=False", "hurry=False, day", "`day: keyword, required` is new", "needs a default"),
        ("(self, name)", "(self, title)", "`name: position 0, required` is gone", "alias"),
        ("def open(", "def unlock(", ":Butler.open: it is gone", "Leave an alias"),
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


@pytest.mark.slow
def test_a_lost_name_of_jobs_rankings_tools_or_sites_is_noticed(tmp_path, tmp_path_factory):
    shared = share_release("381bba5", tmp_path_factory).source
    unfinished = shutil.ignore_patterns("*.pyc.*")  # Another test may be compiling it.
    program = Program(shutil.copytree(shared, tmp_path / "changed", ignore=unfinished))
    for path, name, _ in RENAMINGS:
        file = program.source / path
        file.write_text(file.read_text().replace(name, f"{name}x"))
    lock = parse_lock(Path(__file__).with_name("surface-381bba5.txt").read_text())
    breaches = list(find_breaches(lock, parse_lock(program.run("-c", DESCRIBING))))
    for _, name, heading in RENAMINGS:
        told = explain([breach for breach in breaches if breach.heading == heading])
        assert name in told or "`is read: no`" in told, (name, heading)


def test_after_the_next_release_its_marks_and_defaults_are_fixed_and_its_version_is_used_up():
    second = changed(RELEASED, {"# greet": "mood: Annotated[int, Since(2)] = 0\n    # greet"})

    def told(old, new):
        return complaints({old: new}, second, schema=2)

    assert told("# greet", "pace: Annotated[int, Since(3)] = 0") == ""
    assert "schema version 2" in told("# greet", "pace: Annotated[int, Since(2)] = 0")
    assert "is now `4: mood int = 1, since 2`" in told("Since(2)] = 0", "Since(2)] = 1")
    assert "is now `4: mood int = 0, since 3`" in told("Since(2)] = 0", "Since(3)] = 0")
