"""The example notebook runs in a real kernel, and so inside a running loop of asyncio."""

import nbformat
import pytest
from nbclient import NotebookClient

from tests.sources import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.large]


def test_the_notebook_trains_a_model_and_leaves_nothing_behind(tmp_path):
    notebook = nbformat.read(ROOT / "docs/start/train.ipynb", as_version=4)
    assert not any(cell.get("outputs") for cell in notebook.cells)
    notebook.cells.insert(
        0, nbformat.v4.new_code_cell(f"import tempfile; tempfile.tempdir = {str(tmp_path)!r}")
    )
    NotebookClient(notebook, timeout=500, startup_timeout=120).execute(cwd=tmp_path)
    *notes, result = notebook.cells[-1].outputs
    assert all("OddValueWarning" in note["text"] for note in notes[:1])
    assert float(result["data"]["text/plain"]) > 0.9
    assert list(tmp_path.glob("aios-*")) == []
