"""`aios study`: the commands for submitted studies. `kinds` adds those that submit one."""

from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from compute.contributor.studies.journal import LAST_ROUND, PLAIN_RESULT, StudyJournal
from compute.studies.api import describe_request
from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, parse_owner, unlock
from p2p_aios.cli.shell.display import emit, emit_fields, emit_table, print_table
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, send, show_amount
from p2p_aios.cli.study.kinds import KindGroup
from p2p_aios.cli.study.printing import print_comparison
from p2p_aios.cli.study.running import (
    collect,
    option,
    print_saved,
    tell,
)
from p2p_aios.cli.worker.studies import SiteFolder, StudyArgument, study_key
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say
from p2p_aios.types.studies import CancelStudy, RoundTerms, StudyId

app = new_group(
    "Calculate statistics and models of several sites, without copying their tables.", KindGroup
)

ResultOption = Annotated[Path | None, option("FOLDER", "Save the result here.", "--out", "-o")]


@app.command("list")
def list_all(
    account: Annotated[str | None, option("ADDRESS|KEY", "Only of this submitter or site.")] = None,
    before: Annotated[
        int | None, typer.Option(min=1, help="Only those with lower numbers.")
    ] = None,
) -> None:
    """List studies, the newest first, at most 100 at a time.

    \b
    aios study list --account aios1...
    """
    from p2p_aios.ledger.api import STUDIES_CHAPTER, ListStudies, NumberedStudies, list_studies
    from p2p_aios.sdk.chapters import require_chapter

    asked = ListStudies(parse_owner(account) if account else None, before)
    ask(lambda client: require_chapter(client, STUDIES_CHAPTER, 1, "a study"))
    columns = ("number", *(f"record.{name}" for name in ("id", "kind.name", "status", "step")))
    emit_table(ask(lambda client: client.read(list_studies, asked)), NumberedStudies, columns)


@app.command()
def show(id: StudyArgument) -> None:
    """Show what a study asks, which sites have joined, and for whom it waits.

    \b
    aios study show 3f9c
    """
    from compute.sdk.studies import describe_progress, explain_ending, fetch_study

    study = _find(id)
    view = ask(lambda client: fetch_study(client, study))
    if current().is_json:
        return emit(view)
    record, spec, ending = view.record, view.agreement.spec, explain_ending(view)
    state = describe_progress(view).text if record.status.is_open else "done"
    left = f", in about {_time_until(record.deadline)}" if record.status.is_open else ""
    fields = {
        "id": study.hex(),
        "kind": f"{spec.kind.name}, version {spec.kind.version}",
        "purpose": spec.purpose,
        "table": spec.table,
        **describe_request(spec),
        "quorum": _describe_quorum(spec.rounds, len(spec.sites)),
        "absent": ", ".join(spec.sites[place].name for place in record.absent),
        "submitter": format_address(record.submitter),
        "budget": show_amount(spec.budget) if spec.budget else "",
        "deadline": f"height {record.deadline}{left}",
        "state": ending.message if ending else state,
    }
    fields = {name: text for name, text in fields.items() if text}
    emit_fields(fields | ({"reason": "`aios study follow` decrypts it"} if record.stop else {}))
    joined = zip(spec.sites, view.agreement.joins, strict=True)
    rows = [(s.name, format_address(s.address), "yes" if join else "no") for s, join in joined]
    print_table(("site", "account", "joined"), rows)
    if record.kept_from and record.status.is_open:
        say("`aios study follow` shows the submitter the round and its metrics")
    return None


def _describe_quorum(terms: RoundTerms | None, sites: int) -> str:
    from p2p_aios.progress import describe_duration

    if terms is None or not terms.quorum:
        return ""
    wait_ms = terms.patience * ask(lambda client: client.params()).block_interval_ms
    wait = describe_duration(wait_ms / 1000)
    return f"{terms.quorum} of {sites} sites, after waiting {wait} for the others"


@app.command()
def follow(
    id: StudyArgument,
    out: ResultOption = None,
    save_steps: Annotated[
        bool, option("", "Save the encrypted steps, also of a training.", "--save-steps")
    ] = False,
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
) -> None:
    """Wait for a study, and collect its result. That needs only the submitter's key.

    If a training ends by a fault, a cancel or its deadline, -o gets its last finished round.

    \b
    aios study follow 3f9c -o odds
    """
    from compute.sdk.study_folder import check_study_place

    if out is not None:
        check_study_place(out)
    submitter = unlock(key, passphrase_file)
    collect(_find(id), submitter, out, save_steps)


@app.command()
@spread
def cancel(id: StudyArgument, signing: Signing) -> None:
    """End your study before a site has signed its result. The budget returns.

    \b
    aios study cancel 3f9c
    """
    sent, status = send(signing, CancelStudy(study := _find(id)))
    state = "cancelled" if status else "cancellation sent"
    emit_fields({"study": study.hex(), "state": state, "transaction": sent.hex()})


@app.command()
@spread
def result(id: StudyArgument, site: SiteFolder, out: ResultOption = None) -> None:
    """At a site: show its scores alone, joint and adapted, or save the result of any study.

    Saving needs a node, for the proofs. Of a training that has ended early, it saves the last
    finished round.

    \b
    aios study result 3f9c --key clinic -o model
    """
    from compute.sdk.study_folder import check_study_place, save_study

    journal = StudyJournal(site.find(), site.find_study(id))
    if journal.kept_file(LAST_ROUND).exists():
        return _save_last_round(journal, out)
    if not (kept := journal.kept_file(PLAIN_RESULT)).exists():
        why = "this site has signed no result of this study; if it was off at the end, ask the "
        raise Invalid("unknown_study", f"{why}submitter or a partner for the folder")
    if out is not None:
        check_study_place(out)
        weights = journal.weights_file
        save = partial(save_study, weights=weights if weights.exists() else None)
        print_saved(ask(lambda client: save(client, journal.study, kept.read_bytes(), out)))
    if comparison := journal.read_comparison():
        print_comparison(comparison)
    elif out is None:
        raise typer.BadParameter("this study has no comparison; save its result with -o FOLDER")


app.command("key")(study_key)


def _save_last_round(journal: StudyJournal, out: Path | None) -> None:
    from compute.sdk.last_round import save_kept_round

    if out is None:
        raise typer.BadParameter("this study has ended early; save its last round with -o FOLDER")
    tell(ask(lambda client: save_kept_round(client, journal, out)))


def _find(text: str) -> StudyId:
    from compute.sdk.studies import find_study

    return ask(lambda client: find_study(client, text))


def _time_until(height: int) -> str:
    from p2p_aios.progress import describe_duration

    blocks = max(0, height - ask(lambda client: client.status()).height)
    return describe_duration(blocks * ask(lambda client: client.params()).block_interval_ms / 1000)
