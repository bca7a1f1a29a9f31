"""The front door of the pump. It loads neither pyarrow, nor Trio, nor the SDK."""

from p2p_aios.pump.addresses import DataAddress, parse_place, parse_source
from p2p_aios.pump.chunk_store import ChunkStore
from p2p_aios.pump.inspection import estimate_pump, look_anywhere, stop_pump, verify_dataset
from p2p_aios.pump.intake import UNFINISHED, resume_intake, start_intake
from p2p_aios.pump.journal import open_journal
from p2p_aios.pump.network_store import NetworkStore, is_on_network
from p2p_aios.pump.order import MINUTES_PER_DAY, PumpOrder
from p2p_aios.pump.outlet import IfExists, OutletOrder, write_out
from p2p_aios.pump.parts import PartReader, read_part
from p2p_aios.pump.redaction import mark_of
from p2p_aios.pump.s3_store import find_unfinished, open_prefix
from p2p_aios.pump.transit import copy_data
from p2p_aios.pump.writing.renaming import NewNames
