"""`aios network found`, `assemble` and `join`."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from p2p_aios.cli.node.creating import ANNOUNCE_HELP, NewFolderArgument, NodeOptions
from p2p_aios.cli.shell.arguments import OutOption, checked, parse_id
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table, text_of, warn
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.signing import show_amount
from p2p_aios.codec.durations import parse_duration
from p2p_aios.crypto.keys import address_of, format_address
from p2p_aios.system.terminal import say
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.founding import FOUNDER_BYTES_MAX, NETWORK_BYTES_MAX, Charter, Founding
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.governance import DAY_BLOCKS, GovernanceParameters
from p2p_aios.types.membership import MembershipParameters
from p2p_aios.units import Amount, Hash, Millis, parse_amount

FilesArgument = Annotated[
    list[Path],
    typer.Argument(metavar="ENTRY...", help="Entries of founders, or the file of `assemble`."),
]
_period = partial(typer.Option, metavar="TIME", rich_help_panel="Periods of the DAO")


def name_parser(bytes_max: int) -> Callable[[str], str]:
    def parse(text: str) -> str:
        is_plain = text.isprintable() and text == text.strip()
        if not is_plain or not 0 < len(text.encode()) <= bytes_max:
            raise typer.BadParameter(
                f"write 1 to {bytes_max} bytes of plain text, without spaces at the ends"
            )
        return text

    return parse


@dataclass(frozen=True, slots=True)
class CharterOptions:
    is_closed: Annotated[
        bool | None,
        typer.Option(
            "--closed/--open",
            help="Whether only admitted accounts may validate and contribute. Default: open.",
        ),
    ] = None
    is_private: Annotated[
        bool, typer.Option("--private", help="Closed, and only members may read. Needs --founder.")
    ] = False
    one_invites: Annotated[
        bool, typer.Option("--one-invites", help="One founder may invite, but not a validator.")
    ] = False
    dao_delay: Annotated[str | None, _period(help="Before a vote. Default: 1d; fast: 10s.")] = None
    dao_voting: Annotated[str | None, _period(help="Of a vote. Default: 7d; fast: 1m.")] = None
    dao_timelock: Annotated[str | None, _period(help="After it. Default: 2d; fast: 10s.")] = None

    def charter(self, network: str, preset: str, balance: Amount) -> Charter:
        """Raises typer.BadParameter, and as `make_charter`."""
        from p2p_aios.node.api import make_charter, with_terms

        is_closed = self.is_private if self.is_closed is None else self.is_closed
        if not is_closed and (self.is_private or self.one_invites):
            raise typer.BadParameter("an open network has neither --private nor --one-invites")
        charter = make_charter(network, preset, balance, is_closed=is_closed)
        usual = ("10s", "1m", "10s") if preset == "fast" else ("1d", "7d", "2d")
        given = self.dao_delay, self.dao_voting, self.dao_timelock
        delay, voting, timelock = (
            checked(parse_duration)(text or default) // charter.params.block_interval_ms
            for text, default in zip(given, usual, strict=True)
        )
        if not voting or max(delay, voting, timelock) > 365 * DAY_BLOCKS:
            raise typer.BadParameter("a vote takes at least a block, and a period at most 365d")
        extension = min(voting // 3, GovernanceParameters().extension_blocks)
        charter = with_terms(charter, GovernanceParameters(delay, voting, extension, timelock))
        return with_terms(charter, MembershipParameters(self.is_private, self.one_invites))


@spread
def found(
    folder: NewFolderArgument,
    network: Annotated[
        str,
        typer.Option(
            "--name",
            metavar="NAME",
            parser=name_parser(NETWORK_BYTES_MAX),
            help="Name of the network.",
        ),
    ],
    announce: Annotated[str, typer.Option(metavar="ADDRESS", help=ANNOUNCE_HELP)],
    rules: CharterOptions,
    options: NodeOptions,
    founder: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            parser=name_parser(FOUNDER_BYTES_MAX),
            help="Name of your organisation, for founders and members.",
        ),
    ] = None,
    preset: Annotated[
        str, typer.Option(metavar="NAME", help="Parameters: mainnet, testnet or fast.")
    ] = "mainnet",
    balance: Annotated[
        int,
        typer.Option(
            parser=checked(parse_amount), metavar="AMOUNT", help="Coins of each founder, in AIOS."
        ),
    ] = "1000000",  # type: ignore[assignment]
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="Also write the entry to this file.")
    ] = None,
) -> None:
    """Create the keys and the folder of a founder, and a signed entry for the other founders.

    All founders choose the same --name, --closed or --private, --one-invites, --preset, --balance
    and periods. The entry contains no secret. When you have the entries of the others, run
    `aios network join`.

    \b
    aios network found mynode --name clinics --closed --announce node.example.org -o north.json
    aios network found node --name clinics --private --founder North --announce node.example.org
    """
    from p2p_aios.node.api import GENESIS_FILE, write_founder_folder

    if rules.is_private and not founder:
        raise typer.BadParameter("members of a private network have names: add --founder NAME")
    charter = rules.charter(network, preset, Amount(balance))
    wanted = options.plan(folder, folder / GENESIS_FILE, announce, is_private=rules.is_private)
    made = write_founder_folder(wanted, charter, founder or "", out)
    emit_fields({**_rules(charter), **made})
    if not current().is_json:
        say("", f"Send {made['entry']} to the other founders. With their entries, run:")
        say(f"  aios network join {folder} ENTRY...", "To begin alone, name no entry.")


def assemble(
    files: FilesArgument,
    out: OutOption = Path("founding.json"),
    genesis: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Also write the genesis alone.")
    ] = None,
) -> None:
    """Check the entries of founders, and write one file with them and their genesis.

    It needs no key, and everybody gets the same result. Founders can skip it: `aios network join`
    also takes the entries themselves.

    \b
    aios network assemble north.json east.json south.json west.json -o founding.json
    """
    from p2p_aios.node.api import check_clock, encode_document, read_founding

    founding = read_founding(files)
    check_clock(founding, time.time_ns() // 10**6)
    write_file(out, encode_document(founding))
    if genesis is not None:
        write_file(genesis, encode_document(founding.genesis))
    _show(founding, {"file": str(out)})


def join(
    folder: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="Your folder from `aios network found`.")
    ],
    files: Annotated[
        list[Path] | None,
        typer.Argument(metavar="[ENTRY...]", help="Entries of others, or the file of `assemble`."),
    ] = None,
    expected: Annotated[
        bytes | None,
        typer.Option(
            "--chain-id",
            parser=checked(parse_id),
            metavar="ID",
            help="Refuse if the result is another chain.",
        ),
    ] = None,
) -> None:
    """Check the entries of all founders, and make your folder a node of their network.

    It shows the founders and the rules. Compare the chain id with each of the others, for example
    by phone, before you start the node. Until then, you can repeat this with other entries.
    For a private network, it also writes a profile with your node and its key.

    \b
    aios network join mynode east.json south.json west.json
    aios network join mynode founding.json
    """
    from p2p_aios.node.api import CONFIG_FILE, join_founders, save_founder, terms_of

    founding = join_founders(folder, files or (), None if expected is None else Hash(expected))
    written = {"config": str(folder / CONFIG_FILE)}
    charter = founding.entries[0].claim.charter
    if terms_of(charter, MembershipParameters).is_private:
        written["profile"] = save_founder(current().home, folder, founding)
    _show(founding, written)
    if not current().is_json:
        say("", "If you know all these founders, and each of them has this chain id, run:")
        say(f"  aios node run --config {folder / CONFIG_FILE}")


def _rules(charter: Charter) -> dict[str, Any]:
    from p2p_aios.node.api import describe_terms, is_closed, preset_of

    rules = {
        "network": charter.network,
        "is_closed": is_closed(charter),
        **describe_terms(charter),
        "preset": preset_of(charter),
        "owner_balance": show_amount(charter.balance),
        "validator_balance": show_amount(charter.working_balance),
        "validator_bond": show_amount(charter.params.validator_bond_min),
    }
    if not current().is_json:
        who = "yes: only admitted accounts" if is_closed(charter) else "no: everybody"
        rules["is_closed"] = f"{who} may validate and contribute"
    return rules


def _show(founding: Founding, written: dict[str, str]) -> None:
    """Print what the founders agree to."""
    from p2p_aios.node.api import peer_address

    claims, genesis = [entry.claim for entry in founding.entries], founding.genesis
    count = len(claims)
    needed = next(number for number in range(count + 1) if is_quorum(number, count))
    told = {**_rules(claims[0].charter), **written, "chain_id": chain_id(genesis).hex()}
    founders = [
        {
            "name": claim.name,
            "address": peer_address(claim) if current().is_json else claim.address,
            "validator": format_address(address_of(claim.validator_key)),
            "owner": format_address(address_of(claim.owner_key)),
            **({"rpc": claim.rpc_url} if any(other.rpc_url for other in claims) else {}),
        }
        for claim in claims
    ]
    if current().is_json:
        emit_json({**told, "timestamp_ms": genesis.timestamp_ms, "founders": founders})
    else:
        print_table(list(founders[0]), [[text or "-" for text in row.values()] for row in founders])
        say()
        votes = f"{count} with equal votes; blocks need {needed} running nodes"
        emit_fields({"founders": votes, "dated": text_of(genesis.timestamp_ms, Millis), **told})
    if needed == count:
        warn("warning: with fewer than 4 founders, the chain stops whenever one node is off")
