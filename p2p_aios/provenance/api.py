"""The front door for those who show descriptions of datasets. `sdk.datasets` makes them."""

from p2p_aios.provenance.card import DataCard
from p2p_aios.provenance.croissant import format_document, parse_document
from p2p_aios.provenance.licences import find_contradiction
from p2p_aios.provenance.lineage import draw_lineage, write_lineage, write_trainings
