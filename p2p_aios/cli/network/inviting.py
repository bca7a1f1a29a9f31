"""`aios network invite` and `nodes`."""

import shlex
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.network.founding import name_parser
from p2p_aios.cli.shell.arguments import KeyOption, OutOption, PassphraseOption, checked, unlock
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table, text_of, warn
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.codec.durations import parse_duration
from p2p_aios.codec.url import parse_url
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say
from p2p_aios.types.membership import NAME_BYTES_MAX, InviteMember, MemberRole
from p2p_aios.units import Millis


def invite(
    name: Annotated[
        str,
        typer.Argument(metavar="NAME", parser=name_parser(NAME_BYTES_MAX), help="Of the guest."),
    ],
    roles: Annotated[
        list[str],
        typer.Option(
            "--role",
            help="site, researcher, auditor or validator; repeat it for more. Or worker: a machine "
            "without data, which runs batch and training jobs.",
        ),
    ],
    out: OutOption,
    expires: Annotated[str, typer.Option(metavar="TIME", help="For how long it works.")] = "7d",
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
) -> None:
    """As a validator: write a file with which an organisation joins, once.

    Whoever uses the file first becomes the member, so send it on a confidential channel.

    \b
    aios network invite "East Clinic" --role site -o east.invite
    aios network invite "Server room" --role worker -o box.invite
    """
    from p2p_aios.crypto.keystore import generate_key
    from p2p_aios.ledger.api import INVITATION_DAYS_MAX
    from p2p_aios.sdk.invitation import WORKER_ROLE
    from p2p_aios.sdk.joining import audits_models, issue_invitation
    from p2p_aios.sdk.profiles import read_nodes

    if is_worker := {role.lower() for role in roles} == {WORKER_ROLE}:
        roles = ["site"]
    if not {role.upper() for role in roles} <= MemberRole.__members__.keys():
        raise typer.BadParameter(
            "--role must be site, researcher, auditor or validator; or worker alone"
        )
    chosen = tuple(sorted({MemberRole[role.upper()] for role in roles}))
    if not 0 < (span_ms := checked(parse_duration)(expires)) <= INVITATION_DAYS_MAX * 86_400_000:
        raise typer.BadParameter(f"--expires must be above 0, and at most {INVITATION_DAYS_MAX}d")
    ticket, signer = generate_key(), unlock(key, passphrase_file)
    end_ms = Millis(ask(lambda client: client.status()).timestamp_ms + span_ms)
    terms = InviteMember(ticket.public_key, name, chosen, end_ms)
    known = tuple(read_nodes(current().home, current().saved_name))
    is_granted = ask(
        lambda client: issue_invitation(client, signer, terms, ticket, known, out, is_worker)
    )
    end = {"expires_ms": end_ms} if current().is_json else {"expires": text_of(end_ms, Millis)}
    fields = {"name": name, "file": str(out), **end, "is_granted": is_granted}
    command = shlex.join(["aios", "worker", "join", "--invite", out.name])
    emit_fields(fields | {"command": command} if is_worker and current().is_json else fields)
    if is_worker and not current().is_json:
        say("Copy the file to the worker's machine. Beside it, run:", f"  {command}")
    if not is_granted:
        warn(
            "it works when validators with more than 2/3 of the weight agree; ask the others to "
            f"run `aios network admit {shlex.quote(name)}`"
        )
    if is_worker and not ask(audits_models):
        warn(
            "too few validators accept a pretrained model, so this worker can get no embeddings "
            "or chats; see `Invite a worker` in docs/operators/members.md"
        )


def nodes(
    add: Annotated[
        str | None, typer.Option(metavar="URL", help="Add this node, or renew its certificate.")
    ] = None,
    certificate: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Its certificate, or its own authority.")
    ] = None,
    peer: Annotated[str, typer.Option(metavar="ADDRESS", help="From `aios node address`.")] = "",
    remove: Annotated[str | None, typer.Option(metavar="URL", help="Forget this node.")] = None,
) -> None:
    """Show or change the nodes that you know. Guests use them, and invitations pass them on.

    \b
    aios network nodes
    aios network nodes --add https://west.example.org:8645 --certificate west.crt
    """
    from p2p_aios.sdk.invitation import KnownNode
    from p2p_aios.sdk.profiles import read_nodes, renew_node, replace_nodes

    if (profile := current().saved_name) is None:
        raise Invalid("unknown_profile", "you have no profile; `aios init` makes one")
    known = {node.url: node for node in read_nodes(current().home, profile)}
    if add is None and (certificate or peer):
        raise typer.BadParameter("--certificate and --peer need --add")
    if remove is not None and known.pop(parse_url(remove), None) is None:
        raise typer.BadParameter(f"{remove} is not in the list of `aios network nodes`")
    if add is not None:
        url = parse_url(add)
        known[url] = renew_node(known.get(url, KnownNode(url)), certificate, peer)
    if add or remove:
        replace_nodes(current().home, profile, list(known.values()))
    if current().is_json:
        emit_json([*map(schema.to_json, known.values())])
    else:
        print_table(("url", "peer"), [[node.url, node.peer or "-"] for node in known.values()])
