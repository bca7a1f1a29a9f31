"""The front door for the folder of a training job. It loads the client and the ledger."""

from compute.fitting.folder.card import compare_scores, list_weaknesses, write_training_card
from compute.fitting.folder.chain import (
    BoughtTraining,
    check_trainings,
    prove_trainings,
    read_bought,
)
from compute.fitting.folder.proof import (
    SavedFit,
    TrainingProof,
    TrialProof,
    read_fit,
    read_hashed,
    state_file,
)
from compute.fitting.folder.writing import describe_fit, write_training
