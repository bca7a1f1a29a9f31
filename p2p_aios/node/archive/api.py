"""The front door of the archives: what `aios db archive` and `aios db replay` use."""

from p2p_aios.node.archive.packing import ArchiveFolder
from p2p_aios.node.archive.publishing import adopt_archive, publish_archive
from p2p_aios.node.archive.whole_chain import open_archive, replay_node
