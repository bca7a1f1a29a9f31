"""The front door for checking models, with their rounds, audits and folders."""

from compute.verify.audits import AuditVerification, tally_audit, verify_audit
from compute.verify.folder import (
    FolderVerification,
    compare_manifest,
    prove_model_again,
    verify_folder,
)
from compute.verify.lineage import ModelTrace, TracedDataset, draw_trace, read_datasets, trace_model
from compute.verify.rounds import round_blobs, verify_settled_round
