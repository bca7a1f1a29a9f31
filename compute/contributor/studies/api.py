"""The door for whoever reads a table exactly as a site of studies would."""

from compute.contributor.data.file_rows import load_usually
from compute.contributor.data.mapping import parse_recode, parse_rename
from compute.contributor.data.named_tables import find_origins, read_own_names
from compute.contributor.data.origin import DataOrigin, has_images
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.cells import derive_typed
from compute.contributor.studies.identifiers import IdentifierCount
from compute.contributor.studies.snapshot import check_table, take_snapshot
from compute.contributor.studies.used_rows import UsedRows
from compute.contributor.studies.written import derive_written, read_written_file
