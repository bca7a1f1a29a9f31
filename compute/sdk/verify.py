"""Repeats calculations of the chain. Each result has `differences`, which is empty if all is right.

With a client that checks its answers (`Client(url, checked=...)`), the node must prove its inputs.
"""

from compute.verify.api import trace_model as verify_model
from compute.verify.api import verify_audit, verify_folder
from compute.verify.api import verify_settled_round as verify_round
from compute.verify.batch import verify_job
from compute.verify.epochs import verify_epoch
from compute.verify.supply import audit_supply as verify_supply

__all__ = [
    "verify_audit",
    "verify_epoch",
    "verify_folder",
    "verify_job",
    "verify_model",
    "verify_round",
    "verify_supply",
]
