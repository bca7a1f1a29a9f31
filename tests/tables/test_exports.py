"""REDCap repeats names in its header, and Excel's dates lose their format."""

from datetime import date, datetime

import openpyxl
import pyarrow as pa
import pytest
import xlwt

from compute.contributor.data.mapping import TableMapping
from compute.contributor.studies.snapshot import check_table
from compute.features.identifiers import find_identifiers
from compute.studies.cohort import Cohort
from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import number_repeats
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table, read_table
from tests.tables.test_reader import workbook

DAY = date(2020, 1, 1)


def notes_of_study(path):
    return " ".join(check_table(path, TableOptions(), RowNeeds(None), Cohort())[1])


def test_repeated_names_are_numbered_and_the_bare_one_chooses_none(tmp_path):
    (path := tmp_path / "t.csv").write_text("id,Complete?,Complete?\n1,yes,no\n" * 2)
    loaded, row = (
        load_table(path),
        {"id": 1, "Complete? (1 of 2)": "yes", "Complete? (2 of 2)": "no"},
    )
    assert loaded.table.to_pylist() == [row, row]
    assert "numbered" in notes_of_study(path)
    with pytest.raises(Invalid, match=r"columns: 'Complete\? \(1 of 2\)', 'Complete\? \(2 of 2\)'"):
        loaded.find("complete?")
    assert number_repeats(["a", "A", "a"]) == ["a (1 of 3)", "A (2 of 3)", "a (3 of 3)"]
    path.write_text("a,a,a (1 of 2)\n1,2,3\n")
    with pytest.raises(Invalid, match="two columns"):
        load_table(path)


def test_a_number_does_not_uncover_a_column():
    table = pa.table([["Ott", "Li"] * 9] * 3, number_repeats(["Last name", "x", "Last name"]))
    assert TableMapping(dropped=("last name",)).apply(table).column_names == ["x"]
    assert list(find_identifiers(table)) == ["Last name (1 of 2)", "Last name (2 of 2)"]


@pytest.mark.parametrize("is_1904", [False, True])
def test_serials_beside_dates_count_from_the_epoch_of_the_workbook(tmp_path, is_1904):
    serial = 42369 if is_1904 else 43831
    new, old = openpyxl.Workbook(), xlwt.Workbook()
    if is_1904:
        new.epoch, old.dates_1904 = datetime(1904, 1, 1), True
    sheet, dated = old.add_sheet("a"), xlwt.easyxf(num_format_str="YYYY-MM-DD")
    for number, row in enumerate([("a", "b"), (DAY, DAY), (serial + 1, serial + 0.5)]):
        new.active.append(row)
        for place, cell in enumerate(row):
            sheet.write(number, place, cell, dated if cell == DAY else xlwt.XFStyle())
    for book, path in (new, tmp_path / "t.xlsx"), (old, tmp_path / "t.xls"):
        book.save(path)
        assert read_table(path).to_pydict() == {
            "a": [DAY, date(2020, 1, 2)],
            "b": [datetime(2020, 1, 1), datetime(2020, 1, 1, 12)],
        }


def test_doubtful_numbers_beside_dates_stay(tmp_path):
    rows = [["year", "far", "pay"], [DAY] * 3, [DAY, DAY, 43000], [2020, 11111, 44000]]
    (path := tmp_path / "t.xlsx").write_bytes(workbook(a=rows))
    assert read_table(path).to_pylist()[2] == {"year": "2020", "far": "11111", "pay": "44000"}


@pytest.mark.parametrize(
    ("name", "first", "line"),
    [
        ("VisitDate", "43830", 2),
        ("seen", "31/12/2019", 3),
        ("pay_to_date", "43830", 0),
        ("candidate", "43830", 0),
        ("code", "A1", 0),
    ],
)
def test_csv_has_no_epoch_so_its_serials_get_a_note(tmp_path, name, first, line):
    (path := tmp_path / "t.csv").write_text(f"n,{name}\n1,{first}\n2,43831\n")
    assert str(read_table(path)[name][1]) == "43831"
    notes = notes_of_study(path)
    assert f"line {line}, column '{name}': this looks like a date" in notes if line else not notes
