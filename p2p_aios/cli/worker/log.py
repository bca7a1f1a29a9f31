"""`aios worker log` and `aios worker page`: what has left a site."""

import sys
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any, Final

import trio
import typer
from typer.core import TyperCommand

from compute.contributor.owner.api import (
    ID_DIGITS,
    LogCheck,
    SiteLog,
    check_log,
    choose_oldest_trust,
    find_link,
    listing,
)
from p2p_aios.cli.shell.arguments import JsonOption, unlock
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.verdicts import EXIT_UNPROVEN
from p2p_aios.cli.worker.studies import SiteFolder
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.system.terminal import say

MISMATCHES_SHOWN: Final = 20


class OptionalPort(TyperCommand):
    """Lets `--page` stand without a value, which typer does not offer."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        pairs = zip(args, [*args[1:], "-"], strict=False)
        words = [
            "--page=0" if word == "--page" and then[:1] == "-" else word for word, then in pairs
        ]
        return super().parse_args(ctx, words)


@spread
def log(
    site: SiteFolder,
    id: Annotated[
        str | None,
        typer.Argument(
            metavar="ID",
            help="The first digits of a task, study, job or approved request; `site`; or "
            "`standing`.",
        ),
    ] = None,
    csv: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write the entries to this file.")
    ] = None,
    is_checked: Annotated[
        bool, typer.Option("--check", help="Compare the whole log with the chain, with proofs.")
    ] = False,
    _json: JsonOption = False,
) -> None:
    """Show what has left this contributor: by request, or the entries of one request.

    Only --check needs a node. It fails if the log and the chain differ, or if a study has had
    other sites than its request has shown. Status 3 means that something is unproven.

    \b
    aios worker log
    aios worker log 3f9c
    aios worker log --check --csv log.csv
    """
    site = site.or_default()
    store, check = SiteLog(folder := site.find()), None
    with store.understanding():
        _, since, _ = listing.read_beginning(store)
        if is_checked:
            current().signers.append(lambda: unlock(site.key, None))
            known = current().read_trusted()
            trusted = ask(lambda client: choose_oldest_trust(client, folder, known))
            check = ask(lambda client: check_log(store, client), checked=trusted)
        entries = listing.read_entries(
            store, None if id is None else listing.find_request(store, id)
        )
    if csv is not None:
        if csv.resolve().is_relative_to(folder.resolve()) and csv.suffix != ".csv":
            raise typer.BadParameter("in the contributor's folder, the file must end in .csv")
        with open_result(csv, is_private=True) as file:
            listing.write_csv(entries, file)
    if current().is_json:
        report = check and asdict(check) | {"is_complete": check.is_complete}
        emit_json({"since": since, "entries": [it.values() for it in entries], "check": report})
    else:
        say(f"This log has what the contributor has sent since {since}.", "")
        if id is None:
            print_table(listing.SUMMARY_TITLES, list(listing.summarize(entries).values()))
        else:
            emit_fields(listing.describe_entries(entries))
            say()
            print_table(listing.ENTRY_TITLES, [entry.cells() for entry in entries])
        say("", *(_explain(check) if check else ["--check compares it with the chain."]))
    if check and check.studies.mismatches:
        why = "the validators have certified a false study; assume that your sums in it were read"
        raise Invalid("order_unsigned", why)
    if check and check.mismatches:
        why = "the log differs from the chain; was it edited, or restored from a backup?"
        raise Invalid("site_log_differs", why)
    if check and not check.is_complete:
        raise typer.Exit(EXIT_UNPROVEN)


@spread
def page(site: SiteFolder) -> None:
    """Print the secret link of the page that `aios worker join --page` serves.

    In a terminal, it also opens the page in your browser.

    \b
    aios worker page
    """
    from p2p_aios.rpc.api import open_in_browser

    emit_fields({"link": (link := find_link(site.or_default().find()))})
    if sys.stdout.isatty() and not current().is_json:
        say("Whoever has this link can approve requests. Press Ctrl-C once the page is open.")
        trio.run(open_in_browser, link)


def _explain(check: LogCheck) -> list[str]:
    counts = {
        "proven now": check.proven_now,
        "proven earlier, by the site's own record": check.proven_earlier,
        "not proven by this node; their blocks may be dropped or too old": check.unproven,
        "of these, not in the log either; a node with histories may show them": check.unknown,
        "sent before this log began, and not in it": check.before_the_log,
        "of the owner's own commands, which are not logged": ", ".join(
            f"{count} {kind}" for kind, count in check.owner_commands.items()
        ),
        "entries in no block, whose content may have left anyway": len(check.entries_in_no_block),
        "entries that can no longer be checked": len(check.entries_unchecked),
        "studies with sums, which agree with their signed orders": check.studies.confirmed,
    }
    verdict = "? No difference was found, but it is not proven that the log is complete."
    if unchecked := ", ".join(id[:ID_DIGITS] for id in check.studies.unchecked):
        verdict = f"? The node lacks the signed order, or the log the first step, of: {unchecked}"
    if check.is_complete:
        verdict = "✓ The log has every message of this contributor that the chain has."
    mismatches = [*check.studies.mismatches, *check.mismatches]
    shown = mismatches[:MISMATCHES_SHOWN]
    if more := len(mismatches) - len(shown):
        shown.append(f"and {more:,} more, which --json lists")
    return [
        f"Transactions of this key up to block {check.block} of {check.block_time}: "
        f"{check.transactions}",
        *(f"  {label}: {count}" for label, count in counts.items() if count),
        *([f"✗ {mismatch}" for mismatch in shown] or [verdict]),
        "A proof confirms of an entry: what it is, its request, step, CID and block.",
        "The rest is the site's own record: time, submitter, approval, table, version, columns, "
        "rows, bytes and ε.",
    ]
