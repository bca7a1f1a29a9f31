"""The front door of the scan. It loads numpy; `order` does not."""

from p2p_aios.bitcoin.chain import find_network, shown_hash
from p2p_aios.bitcoin.pool import StepPool
from p2p_aios.bitcoin.scan import BitcoinScan, DormantBitcoin, DormantPart, read_chain, scan_dormant
