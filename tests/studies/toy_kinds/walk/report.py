"""The walk, for people."""

from compute.studies.reports.blocks import StudyReport


def present(settings, _result):
    return StudyReport(f"A walk of {settings.rounds} rounds", [], "Each site took its step.")
