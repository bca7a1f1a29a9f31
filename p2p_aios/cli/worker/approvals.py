"""The decisions of a site's owner. These commands use only its folder, and need no passphrase."""

import os
import pwd
import shutil
import sys
import textwrap
from contextlib import suppress
from typing import Annotated, Any, Final

import typer

from compute.contributor.owner.api import (
    USES_MAX,
    FiledRequest,
    RequestDesk,
    RequestParty,
    StandingRule,
    add_rule,
    describe_filed,
    filed_to_json,
    fingerprint_of,
    list_rule_kinds,
)
from p2p_aios.cli.shell.arguments import checked, is_confirmed, parse_account, parse_owner
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.worker.studies import SiteFolder
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import parse_address
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import escape, say, warn
from p2p_aios.types.membership import NAME_BYTES_MAX
from p2p_aios.types.privacy import EPSILON_MAX, Guarantee
from p2p_aios.units import FIXED_ONE

LABEL_CHARS: Final = 13
RequestArgument = Annotated[str, typer.Argument(metavar="ID", help="From `aios worker requests`.")]


def _only(flag: str, what: str) -> Any:
    return typer.Option(flag, metavar="NAME", help=f"Only {what}. Repeat it for more.")


@spread
def requests(
    site: SiteFolder,
    id: Annotated[str | None, typer.Argument(metavar="[ID]", help="Show only this one.")] = None,
    shows_all: Annotated[bool, typer.Option("--all", help="Also the decided and ended.")] = False,
) -> None:
    """Show the tasks and studies that wait for your approval.

    \b
    aios worker requests
    """
    desk = RequestDesk(site.find())
    kept = [desk.find(id)] if id else desk.list_requests()
    shown = [filed for filed in kept if id or shows_all or filed.status == "waiting"]
    if current().is_json:
        emit_json([filed_to_json(filed, desk.known()) for filed in shown])
    else:
        for filed in shown:
            _print(desk, filed)
        if any(filed.status == "waiting" for filed in shown):
            say("decide with `aios worker approve ID` or `aios worker reject ID`")
        elif not kept:
            say("no request waits")
        elif not shown:
            say("no request waits; --all shows the others, with fingerprints")
    for filed in shown:
        desk.note_shown(filed)


@spread
def approve(
    id: RequestArgument,
    site: SiteFolder,
    fingerprint: Annotated[
        str | None, typer.Option(metavar="DIGITS", help="As each new partner has read it to you.")
    ] = None,
    submitter_fingerprint: Annotated[
        str | None,
        typer.Option(metavar="DIGITS", help="As the submitter has read it from `aios key show`."),
    ] = None,
) -> None:
    """Let your site take part in a task or study, exactly as its request says.

    \b
    aios worker approve 3f9c01d27be4
    """
    desk = RequestDesk(site.find())
    filed = desk.find(id)
    new = ", ".join(map(str, desk.known().unconfirmed(filed.request)))
    is_watched = sys.stdin.isatty() and sys.stdout.isatty() and not current().is_json
    if new and fingerprint is None and is_watched and filed.status == "waiting":
        _print(desk, filed)
        own = fingerprint_of(filed.request.chain_id, filed.request.sites)
        warn(f"Call {new}. Does each read you exactly this fingerprint?", f"  {own}")
        if is_confirmed():
            id, fingerprint = filed.request.digest.hex(), own
    _print(desk, desk.approve(id, _user(), fingerprint, submitter_fingerprint))


@spread
def reject(id: RequestArgument, site: SiteFolder) -> None:
    """Decline a request. A study then ends for all its sites.

    \b
    aios worker reject 3f9c01d27be4
    """
    desk = RequestDesk(site.find())
    _print(desk, desk.reject(id, _user()))


@spread
def withdraw(id: RequestArgument, site: SiteFolder) -> None:
    """Take an approval back. A study then ends for all its sites. What has left is not recalled.

    That needs your site to be running. A training with a quorum can finish while it is off.

    \b
    aios worker withdraw 3f9c01d27be4
    """
    desk = RequestDesk(site.find())
    _print(desk, desk.withdraw(id, _user()))


@spread
def allow(
    site: SiteFolder,
    submitters: Annotated[list[str] | None, _only("--submitter", "this member or address")] = None,
    kinds: Annotated[
        list[str] | None, _only("--kind", "train (tasks), study-train, or this kind of study")
    ] = None,
    tables: Annotated[list[str] | None, _only("--table", "this table")] = None,
    columns: Annotated[list[str] | None, _only("--column", "this column")] = None,
    needs_masks: Annotated[bool, typer.Option("--masked", help="Only with masks.")] = False,
    epsilon: Annotated[float | None, typer.Option(help="Greatest ε of one request.")] = None,
    policy: Annotated[
        str | None, typer.Option(metavar="ADDRESS", help="Only tasks that this contract accepted.")
    ] = None,
    cohorts: Annotated[
        list[str] | None,
        typer.Option(
            "--cohort",
            metavar="CONDITION",
            help='Only "all rows", or this condition of --where. Repeat it for more.',
        ),
    ] = None,
    definitions: Annotated[
        list[str] | None,
        typer.Option(
            "--derive",
            metavar="DEFINITION",
            help='Allow this derived column, such as "old = age >= 65", under any name. Repeat it '
            "for more. Without it, the rule allows none.",
        ),
    ] = None,
    uses: Annotated[
        int | None, typer.Option(min=1, max=USES_MAX, help="Most tasks and studies to approve.")
    ] = None,
) -> None:
    """Add a standing rule, which approves all requests that meet its conditions, also waiting ones.

    Requests with concerns or with unconfirmed partners still wait for you.

    \b
    aios worker allow --submitter University --kind describe --cohort "all rows" --uses 20
    """
    if not submitters and not policy:
        raise typer.BadParameter("say whose requests you allow, with --submitter or --policy")
    if set(kinds or ()) - (names := list_rule_kinds()):
        raise typer.BadParameter(f"choose --kind from {', '.join(sorted(names))}")
    if any(not name or name != escape(name) for name in (*(tables or ()), *(columns or ()))):
        raise typer.BadParameter("--table and --column need names of visible text")
    if epsilon is not None and not 1 <= epsilon * FIXED_ONE <= EPSILON_MAX:
        raise typer.BadParameter("--epsilon must be a number from 1e-9 to 1e9")
    desk = RequestDesk(site.find())
    who = tuple(_find_submitter(desk, text) for text in submitters or ())
    what = tuple(kinds or ()), tuple(tables or ()), tuple(columns or ())
    weakest = None if epsilon is None else Guarantee(round(epsilon * FIXED_ONE))
    contract = None if policy is None else checked(parse_address)(policy)
    rule = StandingRule(who, *what, needs_masks, weakest, contract, tuple(cohorts or ()), uses)
    for line in add_rule(site.find(), rule, definitions or ()):
        warn(line)
    _print_rules(desk)


@spread
def rules(
    site: SiteFolder,
    remove: Annotated[str | None, typer.Option(metavar="ID", help="Remove this rule.")] = None,
) -> None:
    """Show the standing rules of your site, or remove one. What it has approved stays approved.

    \b
    aios worker rules --remove 5be1c0de
    """
    desk = RequestDesk(site.find())
    if remove is not None:
        desk.remove_rule(remove)
    _print_rules(desk)


def _find_submitter(desk: RequestDesk, text: str) -> RequestParty:
    """The key that the site has pinned goes before the one that a node names."""
    for party in desk.known().submitters:
        if party.name and party.name.casefold() == text.casefold():
            return party
    with suppress(Invalid):
        return RequestParty(parse_account(text), "")
    return RequestParty(parse_owner(text), text if len(text.encode()) <= NAME_BYTES_MAX else "")


def _user() -> str:
    try:
        name = pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        name = str(os.getuid())
    return f"user {name}" + (f" (sudo by {by})" if (by := os.environ.get("SUDO_USER")) else "")


def _print(desk: RequestDesk, filed: FiledRequest) -> None:
    if current().is_json:
        return emit_json(filed_to_json(filed, desk.known()))
    width = max(48, shutil.get_terminal_size().columns - LABEL_CHARS)
    for label, text in describe_filed(filed, desk.known()):
        first, *rest = textwrap.wrap(text, width) or [""]
        lines = label.ljust(LABEL_CHARS) + first, *(" " * LABEL_CHARS + line for line in rest)
        say(*lines, colour="red" if label.isupper() else None)
    return say()


def _print_rules(desk: RequestDesk) -> None:
    standing = desk.standing()
    used = {rule: standing.count_uses(rule) for rule in standing.rules if rule.uses_max}
    if current().is_json:
        return emit_json(
            [
                {"id": rule.id, **schema.to_json(rule), "used": used.get(rule), "risks": rule.risks}
                for rule in standing.rules
            ]
        )
    if not standing.rules:
        say("there is no standing rule")
    for rule in standing.rules:
        say(f"{rule.id}  {rule}")
        notes = [f"Used: {used[rule]:,} of {rule.uses_max:,}."] if rule in used else []
        if rule in used and used[rule] == rule.uses_max:
            notes.append("To renew it, remove it and add it again.")
        for note in (*notes, *rule.risks):
            say(*textwrap.wrap(note, 100, initial_indent=" " * 10, subsequent_indent=" " * 10))
    return None
