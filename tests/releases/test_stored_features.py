"""A features document of a release makes the same inputs of the same cells, for every reader."""

import re
from pathlib import Path

import pytest

from compute.features.encoding import decode_features, encode_features, read_features
from tests.releases.trained.cells import FILES
from tests.releases.trained.readers import read_case
from tests.releases.trained.stored import RELEASES, unpacked

DOCUMENTS = ("number", "date", "words", "class", "amount", "tokens", "chat", "vector", "basket")
GUESSED = dict(zip(FILES["words"], ("cp1252", "utf-16"), strict=False))
"""The files whose encodings the releases have guessed."""
ADVICE = (
    "A changed reading of cells needs a new version of the features. Stored models and running "
    "tasks rely on these:"
)


def is_rightly_refused(case, reader, now):
    """These features name no zone, so a contributor cannot know which clock they have learned."""
    has_zone = re.search(r"\d:\d\d[\d:.]*(Z| UTC|[-+]\d\d)", case["cells"])
    return bool(has_zone) and reader.endswith("contributor") and now == "cell_unfit"


@pytest.fixture(scope="module", params=RELEASES)
def cases(request, tmp_path_factory):
    with unpacked(request.param, tmp_path_factory.mktemp("features"), "features") as said:
        yield said


def test_each_document_keeps_its_bytes(cases):
    assert tuple(cases) == DOCUMENTS
    for folder in (Path("cells", name) for name in cases):
        document = read_features(folder / "features.json")
        stored = (folder / "features.cbor").read_bytes()
        assert (encode_features(document), decode_features(stored)) == (stored, document)


@pytest.mark.parametrize("name", DOCUMENTS)
def test_cells_are_read_as_the_release_read_them(cases, name, caplog):
    caplog.set_level("ERROR")  # The readers' notes on odd cells would bury the failure.
    document, changes = read_features(Path("cells", name, "features.json")), []
    for case in cases[name]:
        named = {"encoding": GUESSED.get(Path(case["file"]).read_bytes(), "")}
        now = read_case(document, case | {"options": case["options"] | named})
        changes += [
            f"{case['cells']} in {case['file']}, options {case['options']}, by the {reader!r} "
            f"reader:\n  then {then}\n  now  {now[reader]}"
            for reader, then in case["read"].items()
            if now[reader] != then and not is_rightly_refused(case, reader, now[reader])
        ]
    assert cases[name]
    assert not changes, "\n".join([ADVICE, *changes])
