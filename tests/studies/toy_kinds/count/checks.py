"""Tells the user which of their own files has no value above the bound."""

from compute.studies.kinds.count.algorithm import CountAbove

from p2p_aios.progress import ProgressEvent


def check(study):
    for table in study.tables:
        with table.open_rows() as rows:
            if CountAbove(study.settings.column, study.settings.above).measure(rows) == [0]:
                study.tell(ProgressEvent("note", f"{table.site} has no such row"))
