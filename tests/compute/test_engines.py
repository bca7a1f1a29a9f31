"""The list of tasks and formats, and that other code knows none of them."""

import re

import pytest

from compute.answers.api import recognize_format
from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.engines import (
    FORMATS,
    TASKS,
    FormatEntry,
    find_task,
    list_engines,
    load_code,
    require_engine,
)
from compute.exact import transformer
from p2p_aios.errors import Invalid
from p2p_aios.node.work.hand_backs import is_hopeless
from p2p_aios.types.engines import ENGINES_MAX, EngineId
from tests.live.aios_here import AiosHere
from tests.sources import PACKAGES, python_files, shown
from tests.toy.extremes_task import ExtremesTask
from tests.toy.plugins import installed

TOY = "tests.toy.extremes_task:TASK"
BROKEN = FormatEntry("missing:Model", ())


def files_with(pattern):
    return {shown(path) for path in python_files(*PACKAGES) if re.search(pattern, path.read_text())}


@pytest.mark.parametrize("task", TASKS)
def test_at_most_five_files_name_a_task(task):
    """Its own module, the list, and whatever names its member, its engine, or orders it."""
    own = TASKS[task].code.partition(":")[2]
    member = rf"(Batch|NodeJob)Task\.{task.upper()}\b"
    naming = files_with(rf'\b{own}\b|{member}|"{task}/|(open_batch\(|choose_model\(|== )"{task}"')
    assert len(naming) <= 5, naming


def test_only_the_forms_of_earlier_releases_know_a_batch_model():
    assert files_with(r"\bBatchModel\b") == {
        "compute/batch/legacy.py",
        "p2p_aios/ledger/compute/legacy_parts.py",
        "p2p_aios/types/batches.py",
        "p2p_aios/types/legacy_batches.py",
    }


def test_only_the_codec_encodes_parts():
    plain = r"from compute\.batch\.parts import [^\n]*code_(rows|results)"
    assert not files_with(plain)


def test_the_entries_fit_their_code():
    assert FORMATS["trained"].version == transformer.VERSION
    extended = FORMATS["transformers"].version, FORMATS["folder"].version, FORMATS["gguf"].version
    assert extended == (*2 * [transformer.EXTENDED_VERSION], transformer.EXTENDED_GGUF_VERSION)


def test_a_task_joins_each_format_that_has_its_skill(tmp_path):
    own = set(list_engines())
    (tmp_path / "a.letters").write_text("a")
    with installed(tmp_path):
        added = {engine.name for engine in set(list_engines()) - own}
        assert "Find the extremes" in AiosHere({}).run("job", "run", "--help")[1]
        with pytest.raises(Invalid, match="cannot chat"):
            choose_model("chat", tmp_path / "a.letters")
    embedding = "trained", "transformers", "folder", "letters"
    assert added == {"embed/letters", *(f"extremes/{name}" for name in embedding)}


@pytest.mark.parametrize(
    "engine",
    [
        ("embed/none", 1, 1),
        ("none/trained", 1, 1),
        ("rerank/trained", 3, 2),
        ("chat/trained", 99, 1),
    ],
)
def test_an_unknown_engine_is_refused(engine):
    with pytest.raises(Invalid, match="unknown_engine"):
        require_engine(EngineId(*engine))


@pytest.mark.parametrize(
    "lines", ["a = missing:TASK", "a = os:sep", f"A_ = {TOY}", f"a = {TOY}\na = os:sep"]
)
def test_a_broken_package_is_named_and_stops_nothing_else(tmp_path, lines):
    own = list_engines()
    with installed(tmp_path, f"[aios.tasks]\n{lines}"):
        assert list_engines() == own
        with pytest.raises(Invalid, match="plugin_broken"):
            find_task(lines.split()[0])


def test_a_format_whose_class_does_not_load_hides_no_other_model(tmp_path):
    with installed(tmp_path, f"[aios.formats]\na = {__name__}:BROKEN"):
        assert recognize_format("owner/name") is None


def test_missing_methods_are_named():
    with pytest.raises(Invalid, match="lacks the methods calculate, columns, read"):
        load_code("compute.batch.task:TableTask")


@pytest.mark.parametrize("method", ["calculate", "answer"])
@pytest.mark.parametrize("defect", [lambda *_: [], lambda *_: {}["typo"]])
def test_a_defect_gives_no_output_and_is_handed_back(tmp_path, monkeypatch, method, defect):
    (tmp_path / "a.letters").write_text("a")
    monkeypatch.setattr(ExtremesTask, method, defect)
    with installed(tmp_path):
        task = choose_model("extremes", tmp_path / "a.letters")
        with pytest.raises(Invalid, match="engine_broken") as raised:
            answer_rows(task.spec, task.blobs, [b'{"text": "a"}'], None)
    assert is_hopeless(None, raised.value)


def test_packages_neither_replace_nor_crowd_out_the_engines_of_aios(tmp_path):
    own, names = list_engines(), ["embed", *(f"a{number}" for number in range(ENGINES_MAX))]
    with installed(tmp_path, "[aios.tasks]\n" + "".join(f"{name} = {TOY}\n" for name in names)):
        listed = list_engines()
    assert len(listed) == ENGINES_MAX
    assert set(own) < set(listed)
