"""No text promises more secrecy than a study has. docs/concepts/threat-model.md says what holds."""

import re

import pytest

from tests.sources import DOCUMENTS, ROOT, python_files, shown

_DATA = r"(?:rows?|data|records?)"
PROMISE = re.compile(
    "|".join(
        (
            rf"\bno {_DATA} (?:ever |may |will )?leaves?\b",
            rf"\b{_DATA} never leaves?\b",
            rf"\b{_DATA}(?:, which)? stays? (?:at|with) (?:its|their|your?|them|the site|home)\b",
            r"\b(?:each keeps its|sites ke(?:ep|pt) their) (?:rows|data)\b",
            rf"\bwithout (?:moving|sharing) (?:their|its|your|any) {_DATA}\b",
            r"\b(?:nobody|no one) (?:sees|can see|learns) [\w ]{0,12}\b(?:one|a|any) site\b",
            r"\bonly (?:if|when) all (?:the )?other sites collude\b",
            r"\bsecrets of all the others\b",
            r"\bDataSHIELD,? or stricter\b",
            r"(?-i:\bNo rows\.)",
        )
    ),
    re.IGNORECASE,
)


def promises(text: str) -> list[str]:
    return PROMISE.findall(" ".join(text.split()))


def test_no_text_promises_too_much() -> None:
    """Not the changelog, which quotes old words."""
    explorer = ROOT / "p2p_aios" / "explorer"
    texts = [
        *(page for page in DOCUMENTS if page.name != "CHANGELOG.md"),
        *ROOT.glob("docs/**/*.ipynb"),
        *python_files("p2p_aios/cli", "p2p_aios/sdk", "compute/sdk", "compute/contributor"),
        *python_files("compute/studies", "p2p_aios/frames"),
        ROOT / "p2p_aios/jobs.py",
        ROOT / "p2p_aios/study.py",
        *(file for folder in ("pages", "frame") for file in (explorer / folder).rglob("*.js")),
    ]
    assert {shown(path): found for path in texts if (found := promises(path.read_text()))} == {}


@pytest.mark.parametrize(
    "text",
    [
        "No row\n    leaves its site.",
        "while every row stays at its site",
        "your own data, which stays with you",
        "without moving their rows",
        "The 3 sites kept their rows",
        "so that nobody sees the part of one site",
        "what leaves  No rows. Exact counts",
    ],
)
def test_the_check_sees_a_promise(text: str) -> None:
    assert promises(text)
