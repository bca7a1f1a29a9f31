"""Fields that hold secrets do not show in a repr, and so in no traceback or log line."""

import ast

import pytest

from tests import sources
from tests.sources import PACKAGES, nodes_of, python_files

pytestmark = pytest.mark.xdist_group("sources")
SECRETS = {"secret", "token", "rpc_token", "passphrase", "pem", "salt"}
PUBLIC = {
    ("compute/exact/transformer/sampling.py", "token"),  # a piece of a text
    ("compute/formats/onnx/tokens.py", "token"),  # the same
    ("compute/answers/drafts/drafter.py", "token"),  # the same
    ("testnet/lab/bench/gguf/draft_peer.py", "token"),  # the same
    ("p2p_aios/ledger/datasets/checks.py", "salt"),  # encrypted for the readers of the file
    ("p2p_aios/types/cardchecks.py", "salt"),  # the same
    ("p2p_aios/types/audit.py", "salt"),  # revealed to everybody
    ("p2p_aios/types/learning.py", "salt"),  # revealed to everybody
    ("p2p_aios/types/oracle.py", "salt"),  # revealed to everybody
    ("p2p_aios/types/standards.py", "salt"),  # revealed to everybody
    ("p2p_aios/types/studies.py", "salt"),  # on the chain; useless without the account's key
    ("p2p_aios/types/confidential.py", "salt"),  # on the chain; useless without the job's key
    ("p2p_aios/types/confidential.py", "secret"),  # on the chain, encrypted for the worker
    ("p2p_aios/types/answers.py", "salt"),  # a validator publishes it with its finding
    ("p2p_aios/types/transaction.py", "salt"),  # tells one payment from another
    ("p2p_aios/store/segment.py", "salt"),  # tells one file's records from another's
    ("p2p_aios/frames/job_keywords.py", "token"),  # only the type of a keyword; JobWishes hides it
    ("p2p_aios/frames/study_keywords.py", "token"),  # the same, and StudyWishes hides it
}


def test_secret_fields_have_no_repr() -> None:
    shown, hidden = [], 0
    for path in python_files(*PACKAGES):
        place = sources.shown(path)
        for kind in nodes_of(path):
            if not isinstance(kind, ast.ClassDef):
                continue
            for field in kind.body:
                if not isinstance(field, ast.AnnAssign) or not isinstance(field.target, ast.Name):
                    continue
                name = field.target.id
                if name not in SECRETS or (place, name) in PUBLIC:
                    continue
                if field.value is not None and "repr=False" in ast.unparse(field.value):
                    hidden += 1
                else:
                    shown.append(f"{place}:{field.lineno} {name} = field(repr=False)")
    assert not shown, "\n".join(shown)
    assert hidden >= 9
