"""The words on which the study folders of each release rely are still known.

The stored folders show only some sentences. So `texts` has listed those of each release's source.
They notice a text that is gone from `compute.studies`, but not one that has moved within it.
"""

import json
import re
from functools import reduce
from pathlib import Path

import pytest
from packaging.version import Version

from compute.verify.legacy.wordings import WORDINGS
from tests.releases.texts import read_texts
from tests.sources import python_files

FILES = {
    path.stem.removeprefix("texts-"): path
    for path in sorted(Path(__file__).parent.glob("texts-*.json"))
}


@pytest.fixture(scope="module", params=FILES)
def release(request):
    return request.param


@pytest.fixture(scope="module")
def then(release):
    return json.loads(FILES[release].read_text())


@pytest.fixture(scope="module")
def today():
    return "\n".join(read_texts(python_files("compute/studies")))


def test_the_lists_are_there():
    assert {"0.13.0", "0.13.1", "0.14.0", "0.15.0"} <= FILES.keys()


def test_each_reworded_phrase_of_a_report_is_listed(release, then, today):
    texts = then["pages"]
    wordings = [wording for wording in WORDINGS if Version(wording.release) >= Version(release)]
    assert not wordings or any(text not in today for text in texts), "else no list is needed"
    restored = reduce(lambda text, wording: wording.restore(text), wordings, today)
    lost = sorted(text for text in texts if text not in restored)
    assert lost == [], "add the changed phrases to compute/verify/legacy/wordings.py"


def test_the_sentences_that_sites_sign_keep_their_words(then, today):
    texts = then["signed"]
    assert "The linear model was still improving at its last step." in texts
    lost = sorted(text for text in texts if text not in today)
    assert lost == [], "a key must give the signed bytes again: reword these in the report"


def test_no_rewording_changes_a_number():
    for wording in WORDINGS:
        for later, own in wording.phrases.items():
            assert re.findall(r"\d+", later) == re.findall(r"\d+", own)
