"""What release 0.15.0 has made of tables that today's reader takes only with some help.

`tables.tar.xz` has a table in each encoding that it guessed, with a linear model of its column `y`
(`-model`), its predictions (`-out.csv`), an unfinished pump (`-unfinished`) and a privacy account.
`int128.parquet` is a file of Polars, with its predictions.
"""

from pathlib import Path

import pytest

from compute.contributor.data.origin import DataOrigin, TableUse
from compute.contributor.studies.source import name_data
from compute.privacy.accounts import read_account
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import read_table
from tests.live.aios_here import AiosHere
from tests.releases.packing import extract
from tests.releases.trained.budgets import read_as_contributor, show_budget
from tests.releases.trained.stored import ACCOUNTS, DATA, ELSEWHERE, replace_path
from tests.releases.trained.user import aios, working_in

ENCODINGS = ("cp1252", "utf-16")


@pytest.fixture(autouse=True)
def stored(tmp_path):
    extract(DATA / "804c6e3" / "tables.tar.xz", tmp_path)
    with working_in(tmp_path):
        for file in (ACCOUNTS, *Path().glob("*.job.json"), *Path().glob("*/journal.jsonl")):
            replace_path(file, ELSEWHERE, tmp_path.resolve())
        yield


def refusal(line: str) -> str:
    status, _, errors = AiosHere({}).run(*line.split())
    assert status
    return " ".join(errors.split())


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("line", ["job {0}-out.csv", "model {0}-model --retrain {0}"])
def test_its_work_verifies_once_the_encoding_is_named(encoding, line):
    line = "verify " + line.format(f"{encoding}.csv")
    assert "name its encoding with --encoding" in refusal(line)
    assert aios(f"{line} --encoding {encoding}")["verified"]


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_its_batch_verifies_with_a_copy_in_utf8(encoding):
    """Shards in several encodings have no other way."""
    Path("copy.csv").write_text(Path(f"{encoding}.csv").read_text(encoding), "utf-8")
    assert aios(f"verify job {encoding}.csv-out.csv --input copy.csv")["verified"]


def test_a_named_encoding_goes_before_a_recorded_one():
    """The bytes of the copy are valid in the recorded encoding, but give other towns."""
    Path("copy.csv").write_text(Path("cp1252.csv").read_text("cp1252"), "utf-8")
    local = "--local --encoding cp1252"
    aios(f"job run train cp1252.csv --label y --model linear {local} -o new")
    aios(f"job run predict cp1252.csv --model new --keep town {local} -o new.csv")
    assert aios("verify job new.csv")["verified"]
    for line in ("verify job new.csv --input copy.csv", "verify model new --retrain copy.csv"):
        assert AiosHere({}).run(*line.split())[0] == 1
        assert aios(f"{line} --encoding utf-8")["verified"]


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_its_pump_goes_on_once_the_encoding_is_named(encoding):
    table, dataset = Path(f"{encoding}.csv"), Path(f"{encoding}.csv-unfinished")
    assert "name its encoding with --encoding" in refusal(f"pump resume {dataset}")
    aios(f"pump resume {dataset} --encoding {encoding}")
    assert read_table(dataset)["town"] == read_table(table, TableOptions(encoding=encoding))["town"]


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_site_finds_its_account_by_the_rows_or_does_not_start(encoding):
    header, *rows = Path(f"{encoding}.csv").read_text(encoding).splitlines(keepends=True)
    (export := Path("export.csv")).write_text("".join([header, *reversed(rows)]), encoding)
    with pytest.raises(Invalid, match="--encoding"):
        read_as_contributor(export)
    assert "--encoding" in refusal(f"worker budget --data {export}")
    assert show_budget(export, encoding)["data_epsilon"] > 0
    reading = TableOptions(encoding=encoding)
    for_studies = name_data(DataOrigin(export, TableUse(), "", reading=reading), None)
    for names in (read_as_contributor(export, reading).names, for_studies):
        assert read_account(ACCOUNTS, names).cost == 1000


def test_its_batch_on_integers_of_128_bits_verifies():
    assert aios("verify job int128-out.csv")["verified"]
