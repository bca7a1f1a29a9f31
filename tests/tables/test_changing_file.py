"""A table whose file changes while it is read is refused."""

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.tables import reader


@pytest.mark.parametrize("added", ["3,4\n", '3,"'])
def test_rows_that_arrive_meanwhile_are_noticed(tmp_path, monkeypatch, added):
    path, load_cells = tmp_path / "log.csv", reader.load_cells
    path.write_text("a,b\n1,2\n")

    def change_and_load(*arguments, **named):
        path.write_text(path.read_text() + added)
        return load_cells(*arguments, **named)

    monkeypatch.setattr(reader, "load_cells", change_and_load)
    with pytest.raises(Invalid, match="file_changed"):
        reader.read_table(path)
