"""What a report calls a column. The result has the submitter's labels as the table `labels`."""

from compute.studies.result import StudyResult
from p2p_aios.tables.names import column_key


def label_of(column: str, result: StudyResult) -> str:
    """Find the label of a column. Without one, its name stands for it."""
    rows = result.tables["labels"].rows if "labels" in result.tables else ()
    labels = {column_key(str(name)): str(label) for name, label in rows}
    return labels.get(column_key(column), column)
