"""`just docs` builds a site that has every page, can be searched, and needs no other host."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sources import DOCUMENTS, ROOT


@pytest.mark.slow
def test_the_site(tmp_path: Path) -> None:
    build = [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", str(tmp_path)]
    built = subprocess.run(build, cwd=ROOT, capture_output=True, text=True, check=False)
    assert built.returncode == 0, built.stderr

    entries = json.loads((tmp_path / "search" / "search_index.json").read_text())["docs"]
    assert len({entry["location"].partition("#")[0] for entry in entries}) == len(DOCUMENTS)
    found = {entry["location"] for entry in entries if "keep_rounds_days" in entry["text"]}
    assert "reference/configuration.html#store" in found
    found = {entry["location"] for entry in entries if "nothing is sent or paid" in entry["text"]}
    assert "reference/python.html#p2p_aios.jobs.JobKeywords.max_cost" in found

    home = (tmp_path / "index.html").read_text()
    tabs = re.findall(r'class="md-tabs__link">\s*(.*?)\s*</a>', home, re.S)
    assert (tabs[:2], tabs[-1]) == (["Home", "First steps"], "Reference")
    assert {"Researchers", "Sites", "Operators"} < set(tabs)
    assert 'href="concepts/limits.html"' in (tmp_path / "architecture.html").read_text()
    for page in tmp_path.rglob("*.html"):
        assert re.findall(r'<(?:script|link|img)[^>]*"(?:https?:)?//', page.read_text()) == [], page
