"""What a features document tells the reader of tables."""

from compute.features.chats import chat_columns_of
from compute.features.document import FeaturesDocument
from compute.features.notation import ScaledColumn
from p2p_aios.tables.names import column_key
from p2p_aios.tables.reader import TablePurpose


def purpose_of(document: FeaturesDocument) -> TablePurpose:
    """For rows that a model predicts: each gets an answer, and the notations settle doubts."""
    if chats := chat_columns_of(document):
        return TablePurpose(texts=chats.keys)
    columns = (document.label, *document.features)
    noted = (own.name for own in columns if isinstance(own, ScaledColumn) and own.notation)
    return TablePurpose(frozenset(map(column_key, noted)), keeps_gaps=True)
