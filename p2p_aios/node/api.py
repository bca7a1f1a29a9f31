"""The front door for those who set up and operate a node. It does not load libp2p."""

from p2p_aios.node.addresses import expand_address
from p2p_aios.node.backup.contents import BackupContents
from p2p_aios.node.backup.reading import restore_backup
from p2p_aios.node.backup.writing import write_backup
from p2p_aios.node.certificate import write_certificate
from p2p_aios.node.config import RpcSection, load_config
from p2p_aios.node.folder import CONFIG_FILE, GENESIS_FILE, NodeFolder, write_node_folder
from p2p_aios.node.founder_folder import join_founders, save_founder, write_founder_folder
from p2p_aios.node.founding import (
    check_clock,
    describe_terms,
    encode_document,
    is_closed,
    make_charter,
    peer_address,
    preset_of,
    read_founding,
    terms_of,
    with_terms,
)
from p2p_aios.node.guest_folder import begin_guest_folder, finish_guest_folder, use_own_node
from p2p_aios.node.identity import load_identity
from p2p_aios.node.joining.lasting import copy_lasting
from p2p_aios.node.operating import (
    prepare_registration,
    read_address,
    require_caught_up,
    resume_voting,
)
from p2p_aios.node.systemd import render_unit, render_worker_unit
from p2p_aios.node.voting.restoring import begin_new
