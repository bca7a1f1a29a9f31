"""What `aios study` and `p2p_aios.study` decide before any network."""

import json
import shlex
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from compute.contributor.api import read_site_config
from compute.sdk.studies import explain_ending, order_study, parse_deadline
from compute.studies.sealing import box_key, result_secret, seal_reason
from compute.studies.wording import describe_request
from p2p_aios import study
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import read_table
from p2p_aios.types.studies import StopCause, StopStudy, StudyStatus
from testnet.folder.creation import create
from testnet.folder.layout import SITE_FILE, layout_at
from testnet.trials.checks import run_checks
from testnet.trials.study import name_sites
from testnet.trials.study_network import LocalSites, SiteFile, create_sites, fits_one_process
from tests.ledger.studies.sites import request
from tests.live.aios_here import AiosHere
from tests.releases.trained.tables import people
from tests.rpc.world import ALICE, BOB

A, B = (f"--site {format_address(key.address)}" for key in (ALICE, BOB))


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for start in ("testnet.trials.study_network.create", "p2p_aios.cli.study.running.ask"):
        monkeypatch.setattr(start, lambda *_: pytest.fail("it has reached a network"))
    (scratch := tmp_path / "scratch").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(scratch))
    rows = "1,2\n" * 20
    for name, text in {"a": "x,y\n", "b": "x,y\n", "other": "x,z\n"}.items():
        Path(f"{name}.csv").write_text(text + rows)
    Path("torn.csv").write_text(f"x,y\n{rows}1,2,3\n{rows}")
    Path("link.csv").symlink_to("a.csv")
    yield
    assert list(scratch.iterdir()) == []


@pytest.mark.parametrize(
    ("line", "code", "said"),
    [
        ("describe", "usage", "either a file"),
        (f"describe a.csv {A}", "usage", "either a file"),
        ("describe a.csv b.csv --detach", "usage", "need --site"),
        (f"describe {A} {B} --min-cell 1", "usage", "only for files"),
        (f"describe {A} {A}", "site_repeated", "twice"),
        (f"describe {A} --site aios1north", "address_malformed", ""),
        ("describe a.csv b.csv --table labs", "usage", "need --site"),
        (f"describe {A} {B} --purpose {'x' * 1025}", "study_malformed", "limit"),
        (f"describe {A} {B} --deadline 7", "study_malformed", "12h"),
        (f"describe {A} {B} -o .", "study_folder_taken", ""),
        ("describe a.csv", "study_malformed", "2 to 64"),
        ("describe a.csv link.csv", "site_repeated", "count twice"),
        ("describe a.csv none.csv", "data_file_missing", "none.csv"),
        ("describe a.csv torn.csv", "data_file_malformed", "torn.csv, line 22"),
        ("describe a.csv b.csv --by w", "unknown_column", "has 'x', 'y'"),
        ("describe a.csv b.csv --columns x,w", "unknown_column", "'w'"),
        ("describe a.csv b.csv --where 'w > 1'", "unknown_column", "'w'"),
        ("describe a.csv b.csv --where 'x >'", "where_malformed", ""),
        ("describe a.csv b.csv -o .", "study_folder_taken", ""),
        ("describe a.csv b.csv -o out --save-key out/key", "wish_malformed", "outside"),
        ("describe a.csv b.csv --save-key a.csv", "wish_malformed", "new file"),
        ("train a.csv b.csv --label y --model mlp --save-key k", "wish_malformed", "its rounds"),
        ("describe a.csv b.csv --keep .", "testnet_folder_foreign", ""),
        ("regress a.csv other.csv --formula y~x", "unknown_column", "'y' in 'other'"),
        ("regress a.csv b.csv --formula y~x+", "formula_malformed", ""),
        ("survival a.csv b.csv --time x --event w", "unknown_column", "'w'"),
        ("score a.csv b.csv --model none", "unknown_model", "none"),
        ("train a.csv other.csv --label y", "unknown_column", "'y' in 'other'"),
        ("train a.csv b.csv --label y --model forest", "study_malformed", "trees, linear"),
        ("train a.csv b.csv --label y --class-weight 1=2,b", "study_malformed", "CLASS=WEIGHT"),
        ("train a.csv b.csv --label y --publish", "wish_malformed", "needs --keep"),
        ("train a.csv b.csv --label y --public a.csv", "wish_malformed", "--public needs --eps"),
        ("train a.csv b.csv --label y --delta 0", "wish_malformed", "--delta needs --epsilon"),
        ("train a.csv b.csv --label y --epsilon inf", "budget_malformed", ""),
        ("train a.csv b.csv --label y --epsilon 1", "wish_malformed", "--schema or --public"),
        (f"train {A} {B} --label y --epsilon 1 --reweigh", "wish_malformed", "--reweigh cannot"),
    ],
)
def test_a_plain_mistake_needs_no_network(line, code, said):
    _, printed, _ = AiosHere({}).run("--json", "study", *shlex.split(line))
    error = json.loads(printed)["error"]
    assert error["code"] == code
    assert said in error["message"]


@pytest.mark.parametrize(
    ("tables", "options", "said"),
    [
        (None, {}, "either tables"),
        ("a.csv", {}, "a list or a dict"),
        (["a.csv", 7], {}, "no table"),
        (["a.csv", "b.csv"], {"bye": "x"}, "no option 'bye'"),
        (["a.csv", "b.csv"], {"budget": 1}, "not for tables"),
        (["a.csv", "b.csv"], {"min_cell": 0}, "cell_min"),
        ({"a\n": "a.csv", "b": "b.csv"}, {}, "visible text"),
        ({"north": {"z": [1]}, "b": "b.csv"}, {"where": "x > 0"}, "unknown_column: 'north'"),
    ],
)
def test_python_explains_a_mistake(tables, options, said):
    with pytest.raises(Invalid, match=said):
        study.describe(tables, **options)


def test_the_rows_of_a_site_are_not_public():
    tables = {"north": people(200, 0), "south": people(200, 1)}
    with pytest.raises(Invalid, match=r"120 of the 120 rows of `public` are rows of 'south'"):
        study.train(tables, label="approved", epsilon=1, public=tables["south"][:120])


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"positive": "yes"}, "no class 'yes', only '2'"),
        ({"class_weight": {"2.0": 2, "yes": 5}}, "no class 'yes', only"),
        ({"depth": 30}, "`depth` takes a whole number from 1 to 8"),
        ({"epsilon": 1, "schema": {"y": [1, 2], "x": ["f", "m"]}}, "40 of 40 values of 'x'"),
        ({"epsilon": 1, "schema": {"y": ["no", "yes"], "x": [1]}}, "'y' .* of `schema`"),
    ],
)
def test_a_training_names_only_values_that_can_fit(options, said):
    with pytest.raises(Invalid, match=said):
        study.train(["a.csv", "b.csv"], label="y", **options)


def test_cells_that_a_private_training_would_lose_must_be_accepted():
    Path("b.csv").write_text("x;y\n" + "1,5;2\n1,5;1\n2;1\n2;2\n;1\nNA;\n" * 5)
    schema = {"y": [1, 2], "x": {"min": 0, "max": 9}}
    options = {"label": "y", "positive": 2, "epsilon": 1, "schema": schema}
    order = order_study("train-private", **options)
    own = {name: (Path(f"{name}.csv"), TableOptions()) for name in "ab"}
    notes = []
    with pytest.raises(Invalid, match=r"sites_differ: 10 of 20 values.*--decimal.*--accept x"):
        run_checks(order, own, Path(), notes.append)
    run_checks(order_study("train-private", accept="x", **options), own, Path(), notes.append)
    assert notes.pop().text.startswith("10 of 20 values of 'x' in 'b' cannot be read")
    own["b"] = Path("b.csv"), TableOptions(decimal=",")
    run_checks(order, own, Path(), notes.append)
    assert not notes


def test_python_says_that_it_needs_pandas(monkeypatch):
    monkeypatch.setitem(sys.modules, "pandas", None)
    with pytest.raises(Invalid, match="pip install pandas"):
        study.survival(["a.csv", "b.csv"], time="x", event="y")


@pytest.mark.parametrize(
    ("tables", "names"),
    [
        (["st.mary.csv.gz", "x/b.xlsx"], ["st.mary", "b"]),
        (["north/rows.csv", "south/rows.csv"], ["north", "south"]),
        (["a.csv", "a.parquet"], ["a-1", "a-2"]),
        ([{"x": [1]}, {"x": [2]}], ["site-1", "site-2"]),
        (["ä" * 50, "\x1b.csv"], ["ä" * 30, "\\x1b"]),
    ],
)
def test_sites_get_distinct_names(tables, names):
    assert list(name_sites(tables)) == names


@pytest.mark.parametrize("switch", [True, False, None])
def test_contributors_read_a_file_as_the_user_said(switch, monkeypatch):
    names = ('a,"b"', "c")
    given = TableOptions(
        "\t", ",", "cp1250", switch, names, 0, 2, "-", switch, switch, names, ("",)
    )
    layout = layout_at(Path("net"))
    monkeypatch.setattr("testnet.trials.study_network.create", create)
    create_sites(LocalSites(()), [SiteFile(Path("a.csv"), given, False)], (), layout)
    assert read_site_config(layout.worker("worker-0") / SITE_FILE).data.reading == given


def test_one_word_for_missing_values_reaches_the_sites_whole(monkeypatch):
    given, layout = TableOptions(missing="n/a", skip_rows=np.int64(2)), layout_at(Path("net"))
    monkeypatch.setattr("testnet.trials.study_network.create", create)
    create_sites(LocalSites(()), [SiteFile(Path("a.csv"), given, False)], (), layout)
    stored = read_site_config(layout.worker("worker-0") / SITE_FILE).data.reading
    assert stored == TableOptions(missing=("n/a",), skip_rows=2)


def test_a_base_that_is_no_folder_stays_a_name():
    order = replace(order_study("describe"), options={"base": Path("owner/encoder")})
    assert order.bases == ("owner/encoder",)


def test_only_light_studies_share_a_process():
    small, large = (SiteFile(Path(name), TableOptions(), False) for name in ("a.csv", "large.csv"))
    large.path.write_text("1,2\n" * 10**6)
    usual, order = LocalSites(()), order_study("train", label="y")
    assert fits_one_process(usual, [small] * 4, [order])
    assert not fits_one_process(usual, [small] * 20, [order])
    assert not fits_one_process(usual, [small, large], [order])
    assert not fits_one_process(LocalSites((), keep=Path("net")), [small] * 2, [order])
    network = order_study("fedavg", label="y", model="mlp")
    module = replace(order, needs=replace(order.needs, modules=("a:B",)))
    for heavy in (network, module):
        assert not fits_one_process(usual, [small] * 2, [heavy])


def test_deadlines_have_units():
    assert [*map(parse_deadline, ("90s", "30m", "1.5h", "7d"))] == [90, 1800, 5400, 604_800]


def test_the_reason_of_a_site_stays_text():
    salt, spec = bytes(32), request([BOB, ALICE])
    reason = seal_reason(Invalid("\x1b[2J", "a\nb"), box_key(result_secret(ALICE, spec)), salt)
    stop, site = StopStudy(salt, StopCause.DECLINED, reason), BOB.address
    view = SimpleNamespace(
        record=SimpleNamespace(
            status=StudyStatus.STOPPED, stop=stop, sites=[site], stopped_by=site
        ),
        agreement=SimpleNamespace(spec=spec),
    )
    assert (
        str(explain_ending(view, ALICE)) == "study_stopped: 'site-0' has stopped the study: a\\nb"
    )
    assert explain_ending(view, BOB).message.endswith("its owner does not allow it")
    view.record.stop = replace(stop, cause=StopCause.REFUSED)
    assert explain_ending(view).message.endswith("no result (reported by 'site-0')")


@pytest.mark.parametrize(
    ("kind", "options", "columns"),
    [
        ("describe", {"by": "a"}, "all on offer"),
        ("regress", {"formula": "y ~ a + a:C(b) + offset(log(t)) - 1"}, "a, b, t, w, y"),
        ("survival", {"time": "t", "event": "e"}, "e, t, w"),
    ],
)
def test_a_request_is_shown_in_words(kind, options, columns):
    order = order_study(kind, "w > 1", **options)
    words = describe_request(order)
    assert words.items() >= (options | {"cohort": "w > 1"}).items()
    assert sorted(words["columns_read"].split(", ")) == columns.split(", ")
    assert describe_request(replace(order, settings="{"))["settings"] == "{"


@pytest.mark.parametrize("glue", [" ", "="])
def test_a_long_value_hides_only_a_message_that_would_repeat_it(glue):
    aios, word = AiosHere({}), "s3cret" * 8
    asked = f"study describe {A} {B} --save-key{glue}{word}".replace("--site ", "--site=")
    assert "only for files" in "".join(aios.run(*asked.split())[1:])
    refusal = "".join(aios.run(*f"study describe a.csv --min-cell{glue}{word}".split())[1:])
    assert "'--min-cell'" in refusal
    hidden = "".join(aios.run("study", word)[1:])
    assert "48 characters" in hidden
    assert "s3cret" not in refusal + hidden


def test_a_header_that_repeats_a_label_is_found_or_named():
    rows = "spam,buy now\nham,see you\n" * 10
    for name in ("h1.csv", "h2.csv"):
        Path(name).write_text("spam,message\n" + rows)
    said = "".join(AiosHere({}).run("study", "describe", "h1.csv", "h2.csv", "--by", "spam")[1:])
    assert "say --header" in said
    assert read_table(Path("h1.csv"), TableOptions(text=("Message",))).column_names[0] == "spam"
