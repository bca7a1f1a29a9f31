"""What a node cannot do although it should. None of this keeps it from following the chain yet."""

from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.network.identity import format_peer
from p2p_aios.network.scopes import split_address
from p2p_aios.node.diagnosis.problems import name_some
from p2p_aios.system.addresses import describe_gone, is_address_gone
from p2p_aios.system.disk import find_low_space
from p2p_aios.system.sandbox.callfilter import is_available
from p2p_aios.types.activation import Edition
from p2p_aios.types.views import NodeProblem
from p2p_aios.units import Address

if TYPE_CHECKING:
    from p2p_aios.ledger.activation.queries import ChaptersView
    from p2p_aios.node.config import NodeConfig

UNSCORED: Final = {
    "module_not_allowed": "if you trust the module that its log names, add it to compute.modules",
    "base_not_allowed": "if you want such tasks, add the model that its log names to compute.bases",
    "torch_missing": "install AIOS with the extra `torch`, and restart the node",
    "module_broken": "install the module that its log names, with the version of the task",
}
"""Why rounds were not scored, if this machine is the cause, and what to do."""
RAY_DOWN: Final = NodeProblem(
    "ray_down",
    "the node is not connected to its Ray cluster: its contributors get no work",
    False,
    "read gateway.log in its data folder, and check that the Ray head runs",
)
NO_SANDBOX: Final = NodeProblem(
    "sandbox_missing",
    "this machine has no seccomp for a sandbox: the validator checks no data cards",
    False,
    "use Linux 4.14 or newer, on x86-64 or ARM64; in a container, allow the call seccomp",
)
NO_PROVIDER_ADDRESS: Final = NodeProblem(
    "provider_without_address",
    "the node offers storage, but has no address: only its peers can fetch files from it",
    False,
    "set network.announce to the address at which others reach it",
)


def check_installation(config: "NodeConfig") -> Iterator[NodeProblem]:
    """What a validator lacks on this machine."""
    if not is_available():
        yield NO_SANDBOX
    yield from check_packages(config)


def check_packages(config: "NodeConfig") -> Iterator[NodeProblem]:
    if missing := config.missing_packages():
        message = f"compute.modules needs what this Python does not have: {', '.join(missing)}"
        remedy = "install that beside AIOS; PyTorch comes with the extra `torch`"
        yield NodeProblem("packages_missing", message, False, remedy)


def check_chapters(view: "ChaptersView", known: Collection[Edition]) -> Iterator[NodeProblem]:
    """known: the editions of this program, without parameters."""

    def is_unknown(edition: Edition) -> bool:
        return Edition(edition.chapter, edition.version) not in known

    if adopted := [each for each in view.coming if is_unknown(each.edition)]:
        names = _name_editions(each.edition for each in adopted)
        epoch = min(each.epoch for each in adopted)
        message = f"the chain has adopted {names}, which this program does not contain"
        remedy = f"install a newer version of AIOS before epoch {epoch}: the node stops there"
        yield NodeProblem("chapter_adopted", message, False, remedy)
    votes = [each.edition for each in view.votes if each.epoch >= view.epoch_min]
    if proposed := list(filter(is_unknown, votes)):
        names = _name_editions(proposed)
        message = f"validators vote for {names}, which this program does not contain"
        remedy = "see `aios chapter list`; if it will be adopted, install a newer version of AIOS"
        yield NodeProblem("chapter_proposed", message, False, remedy)


def check_registration(key: Address, own: bytes, registered: bytes | None) -> Iterator[NodeProblem]:
    """own, registered: the peer id of the node, and the one that the chain has for its key."""
    if registered is None:
        yield NodeProblem(
            "validator_unregistered",
            f"the validator key {format_address(key)} is not registered, so it does not vote",
            False,
            "register it with `aios validator register`, or remove node.validator_key",
        )
    elif registered != own:
        yield NodeProblem(
            "peer_key_wrong",
            f"the validator is registered under peer {format_peer(registered)}, but this node is"
            f" {format_peer(own)}: the committee refuses its votes",
            False,
            "set node.peer_key to the key with which the validator was registered",
        )


def check_scoring(codes: Iterable[str]) -> Iterator[NodeProblem]:
    """codes: why rounds could not be scored lately."""
    if own := sorted(UNSCORED.keys() & set(codes)):
        message = f"the validator could not score the rounds of a task: {', '.join(own)}"
        yield NodeProblem(
            "rounds_unscored", message, False, "; ".join(map(UNSCORED.__getitem__, own))
        )


def check_addresses(config: "NodeConfig") -> Iterator[NodeProblem]:
    """The addresses in a node's file never change by themselves, so a lost one is named."""
    named = {"rpc.listen": config.rpc.address[0]}
    if listen := split_address(config.network.listen):
        named["network.listen"] = listen.host
    if config.compute is not None and config.compute.node_ip is not None:
        named["compute.node_ip"] = config.compute.node_ip
    gone = {key: host for key, host in named.items() if is_address_gone(host)}
    if gone:
        yield NodeProblem(
            "address_gone",
            f"{describe_gone(' or '.join(dict.fromkeys(gone.values())))}, which is named in "
            + " and ".join(gone),
            False,
            "give it back, or correct the node's file and restart; for a testnet, use --host",
        )


def check_space(data: Path) -> Iterator[NodeProblem]:
    if (free := find_low_space(data)) is not None:
        yield NodeProblem(
            "disk_low",
            f"only {free >> 20} MiB are free on the disk of the data folder",
            False,
            "free some space, or lower store.keep_history_days or store.blob_quota_bytes",
        )


def _name_editions(editions: Iterable[Edition]) -> str:
    names = {f"version {each.version} of chapter {each.chapter!r}" for each in editions}
    return name_some(sorted(names), ", ")
