"""The door for whoever reads a table exactly as a site of studies would."""

from compute.contributor.data.origin import DataOrigin, has_images
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.snapshot import check_table, take_snapshot
from compute.contributor.studies.used_rows import UsedRows
from compute.contributor.studies.written import read_written_file
