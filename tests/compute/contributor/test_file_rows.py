"""A table in the contributor's own file gives rows for training, or says where it cannot."""

import pytest

from compute.contributor.data.file_rows import load_usually, plain_rows
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import load_data
from compute.contributor.data.tables import TableUse
from compute.models.local_data import save_local_data
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from tests.compute.contributor.test_data_origin import OWNER, check_rows, make_dataset
from tests.tables.test_reader import save

CLINIC = (
    "Visits\r\n\r\n;A ;B;Day;State\r\n0;0,5;7;1/2/2024;sick\r\n1;-1,5;8;;healthy\r\n2;2;9;;sick\r\n"
)
USE = TableUse(label="state", left_out=("day",))


def read_here(path, use):
    loaded, features = load_usually(path, use, TableOptions())
    return plain_rows(loaded, features, use, 1 << 20)


async def test_a_file_gives_the_rows_of_its_dataset(tmp_path, caplog):
    path = save(tmp_path, CLINIC, "Größe.csv")
    check_rows(await load_data(DataOrigin(path, USE, ""), OWNER))
    assert "line 3: the table begins here" in caplog.text
    with pytest.raises(Invalid, match="data_too_large: 3 rows with 2 features"):
        await load_data(DataOrigin(path, USE, "", bytes_max=47), OWNER)
    shouted = TableUse(label="C ", left_out=("D",))
    check_rows(await load_data(DataOrigin(make_dataset(tmp_path), shouted, ""), OWNER))


async def test_arrays_need_no_ending(tmp_path):
    save_local_data(tmp_path / "rows.bin", read_here(save(tmp_path, CLINIC), USE))
    check_rows(await load_data(DataOrigin(tmp_path / "rows.bin", TableUse(), ""), OWNER))


def test_classes_are_named_as_the_file_writes_them(tmp_path):
    use = TableUse(label="y", classes=("True", "False"))
    assert read_here(save(tmp_path, "a,y\n1,False\n2,True\n"), use).y.tolist() == [1, 0]


@pytest.mark.parametrize(
    ("last", "use", "told"),
    [
        ("secret,1", TableUse(label="y"), "line 4, column 'a b'.* --leave-out 'a b'"),
        (",1", TableUse(label="y"), "line 4, column 'a b': the value is missing"),
        ("1e39,1", TableUse(label="y"), "line 4, column 'a b': the value is too large"),
        ("1,", TableUse(label="y"), "line 4, column 'y'.* missing values"),
        ("1,0.5", TableUse(label="y"), "line 4, column 'y'.* fractions"),
        ("1,7", TableUse(label="y", classes=("0", "1")), "line 4, column 'y'.* no --class"),
        ("1,1", TableUse(), "--label: one of 'a b', 'y'"),
        ("1,1", TableUse(label="y", left_out=("a b",)), "no columns besides the label"),
    ],
)
def test_the_owner_learns_where_it_does_not_fit(tmp_path, last, use, told):
    with pytest.raises(Invalid, match=f"data_malformed: .*t.csv.*{told}") as caught:
        read_here(save(tmp_path, f"a b,y\n1,0\n\n{last}\n"), use)
    assert "secret" not in caught.value.message
