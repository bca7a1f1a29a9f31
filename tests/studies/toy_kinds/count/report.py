"""The count, for people."""

from compute.studies.reports.blocks import StudyReport, TextTable, show_figure


def present(settings, result):
    ((above,),) = result.tables["counts"].rows
    table = TextTable("Count", ("column", "rows"), [(settings.column, show_figure(above))])
    return StudyReport(f"Rows above {settings.above}", [table], "Complete rows were counted.")
