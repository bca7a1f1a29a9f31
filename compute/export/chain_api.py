"""The front door for what the chain says about a model: proofs, review, card and whole folder.

It loads the client and the ledger, which `api` does not.
"""

from compute.export.card import (
    CardWords,
    TrainingWords,
    describe_use,
    fill_card,
    write_card,
    write_results,
)
from compute.export.folder import find_base_folder, model_files, write_model
from compute.export.outcome import describe_outcome, outcome_figures
from compute.export.proofs import (
    ProvenModel,
    check_proofs,
    fetch_proofs,
    manifest_of,
    name_of,
    origin_files,
    read_proofs,
)
from compute.export.review import ModelReview, read_counts, read_review
