"""The manifest of a dataset. It lives in `tables.dataset`, where the reader of tables needs it."""

from p2p_aios.tables.dataset import (
    MANIFEST,
    MANIFEST_BYTES_MAX,
    VERSION,
    Consistency,
    DataChunk,
    DataColumn,
    Dataset,
    DataTable,
    DataTables,
    DataText,
    DataTexts,
    damaged,
    parse_manifest,
    read_manifest,
    write_manifest,
)

__all__ = [
    "MANIFEST",
    "MANIFEST_BYTES_MAX",
    "VERSION",
    "Consistency",
    "DataChunk",
    "DataColumn",
    "DataTable",
    "DataTables",
    "DataText",
    "DataTexts",
    "Dataset",
    "damaged",
    "parse_manifest",
    "read_manifest",
    "write_manifest",
]
