"""Looks for stray spellings in the user's own tables."""

from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.own_tables import OwnStudy
from compute.studies.training.own_spellings import note_spellings


def check(study: OwnStudy[NetworkSettings]) -> None:
    if study.settings.model == "mlp":
        note_spellings(study, study.settings.table)
