"""What all kinds of study share: their options, and the way from an order to a folder."""

import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, checked, split_names, unlock
from p2p_aios.cli.shell.bases import fetch_study_base
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.progress import print_progress
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.study.printing import print_report
from p2p_aios.cli.worker.studies import DisclosureOptions
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.progress import ProgressEvent
from p2p_aios.system.process import ending_as_interrupt
from p2p_aios.system.terminal import say, warn
from p2p_aios.units import Hash, parse_amount

if TYPE_CHECKING:
    from compute.sdk.studies import StudyOrder
    from compute.sdk.study_folder import SavedStudy


def option(metavar: str, text: str, *flags: str, **more: Any) -> Any:
    return typer.Option(*flags, metavar=metavar, help=text, show_default=False, **more)


_where = partial(option, rich_help_panel="Where it runs")
_columns = partial(option, rich_help_panel="Derived columns and mappings")


@dataclass(frozen=True, slots=True)
class StudyOptions:
    tables: Annotated[
        list[Path] | None,
        typer.Argument(metavar="[TABLE...]", help="Your own files or folders: one for each site."),
    ] = None
    site: Annotated[
        list[str] | None,
        _where("SITE", "In place of a file: a member's name, or [NAME=]ADDRESS. Repeat it."),
    ] = None
    purpose: Annotated[str, option("TEXT", "Why you ask, for the sites and for the report.")] = ""
    table: Annotated[str, _where("NAME", "With --site: which table. Default: their first.")] = ""
    where: Annotated[
        str | None, option("CONDITION", "Only such rows, e.g. \"age >= 50 and sex == 'f'\".")
    ] = None
    derive: Annotated[
        list[str] | None,
        _columns(
            "NAME=EXPRESSION",
            'A new column, as in R: "old = age >= 65", "days = end - start", '
            '"band = cut(age, c(0, 50, Inf))". Or a label: "label(age) = \'Age\'". Repeat it.',
        ),
    ] = None
    accept: Annotated[
        list[str] | None,
        option(
            "A,B,…",
            "Go on although a check doubts these columns, as for other units or codes at a site. "
            "repeated-ids says that rows are independent although an identifier repeats, and "
            "empty-sites that a site may have no rows.",
        ),
    ] = None
    rename: Annotated[
        list[str] | None,
        _columns("OWN=COMMON", "With files: rename a column. For one file, begin with SITE:."),
    ] = None
    recode: Annotated[
        list[str] | None,
        _columns("COLUMN:OWN=COMMON", "With files: change a code. For one file, begin with SITE:."),
    ] = None
    out: Annotated[
        Path | None, option("FOLDER", "New folder. Default: study, or model.", "--out", "-o")
    ] = None
    budget: Annotated[
        str | None,
        _where("AIOS", "With --site: the pay of all sites. Default: 1 for each; 0 if private."),
    ] = None
    deadline: Annotated[
        str | None,
        _where("TIME", "With --site: give up 30m, 12h or (default) 7d after all have joined."),
    ] = None
    quorum: Annotated[
        int | None,
        _where(
            "SITES",
            "With --site, for a neural network or a Flower app: so many sites suffice for a round, "
            "if all owners allow it.",
            min=2,
        ),
    ] = None
    wait: Annotated[
        str | None,
        _where("TIME", "With --quorum: how long a round waits for the others. Default: 10m."),
    ] = None
    detach: Annotated[bool, _where("", "With --site: only submit.", "--detach")] = False
    key: KeyOption = "default"
    passphrase_file: PassphraseOption = None
    save_key: Annotated[
        Path | None, _where("FILE", "With files: save the study's key, which opens all totals.")
    ] = None
    keep: Annotated[
        Path | None, _where("FOLDER", "With files: leave the network running, in this new folder.")
    ] = None

    def run(self, kind: str, rules: DisclosureOptions, reading: TableReading, **asked: Any) -> None:
        """asked: the options of the algorithm."""
        if bool(self.tables) == bool(self.site):
            raise typer.BadParameter("give either a file for each site, or --site for each")
        if self.tables and (self.table or self.budget or self.deadline or self.detach):
            raise typer.BadParameter("--table, --budget, --deadline and --detach need --site")
        self.check_quorum()
        if self.site and (self.rename or self.recode):
            raise typer.BadParameter(
                "--rename and --recode are only for files; a real site's owner gives them to "
                "`aios worker`"
            )
        is_usual = (rules, reading) == (DisclosureOptions(), TableReading())
        if self.site and (self.save_key or self.keep or not is_usual):
            raise typer.BadParameter(
                "--save-key, --keep, disclosure rules and options for tables are only for files; "
                "on a real network, the owner of each site decides"
            )
        from compute.sdk.studies import order_study

        if base := asked.get("base"):
            fetch_study_base(base, bool(asked.get("text")), asked.get("model") == "lora")
        asked |= {"derive": self.derive, "accept": split_names(self.accept or ())}
        order = order_study(kind, self.where, purpose=self.purpose, table=self.table, **asked)
        out = self.out or Path("model" if order.algorithm.has_model else "study")
        if not self.tables:
            self.submit(order, out)
            return None
        from testnet.trials.api import LocalSites, study_tables

        sites = LocalSites(
            self.tables,
            reading.options(),
            rules.rules(),
            self.keep,
            rename=self.rename,
            recode=self.recode,
        )
        with ending_as_interrupt(), showing_whole_error():
            return print_saved(
                study_tables(sites, order, out, self.save_key, tell), order.modules[:1]
            )

    def check_quorum(self) -> None:
        if not self.site and (self.quorum or self.wait):
            raise typer.BadParameter("--quorum and --wait need --site")

    def submit(self, order: "StudyOrder", out: Path) -> "SavedStudy | None":
        """None if it only submits."""
        from compute.sdk.studies import find_sites, parse_deadline, parse_sites, submit_study
        from compute.sdk.study_folder import check_study_place

        if all("aios1" in text.lower() for text in self.site or ()):  # That needs no node.
            checked(parse_sites)(self.site or ())
        budget = checked(parse_amount)(self.budget) if self.budget else None
        deadline_s = checked(parse_deadline)(self.deadline) if self.deadline else None
        wait_s = checked(partial(parse_deadline, what="--wait"))(self.wait) if self.wait else None
        if not self.detach:
            check_study_place(out)
        key = unlock(self.key, self.passphrase_file)
        sites = ask(lambda client: find_sites(client, self.site or ()))
        submit = partial(submit_study, budget=budget, deadline_s=deadline_s, tell=tell)
        submit = partial(submit, quorum=self.quorum or 0, wait_s=wait_s)
        with _if_interrupted("`aios study list` shows whether the study was submitted"):
            id = ask(lambda client: submit(client, key, order, sites))
        if self.detach:
            warn(_how_to_go_on(id, out))
            return None
        return collect(id, key, out)


def collect(
    id: Hash, key: KeyPair, out: Path | None, with_steps: bool = False
) -> "SavedStudy | None":
    """Follow a study to its end, and save the result if there is a folder for it."""
    from compute.sdk.last_round import collect_study
    from compute.sdk.studies import follow_study

    how = _how_to_go_on(id, out or Path("study"))
    hints = [ProgressEvent("note", f"you may leave with Ctrl-C: {how}")]

    def tell_with_hint(news: ProgressEvent) -> None:
        tell(news)
        if news.event == "waiting" and hints:
            tell(hints.pop())

    with _if_interrupted(how):
        if out is None:
            ask(lambda client: follow_study(client, id, key, tell_with_hint))
            tell(ProgressEvent("done", "the study is done; add -o FOLDER to save its result"))
            return None
        save = partial(collect_study, tell=tell_with_hint, with_steps=with_steps or None)
        print_saved(saved := ask(lambda client: save(client, id, key, out)))
    return saved


def tell(news: ProgressEvent) -> None:
    """Print progress. From the tenth step on, people see only every fifth."""
    step = news.figures["step"] + 1 if news.event == "step" else 0
    if current().is_json or step < 10 or step % 5 == 0:
        print_progress(news, is_aside=news.event != "submitted")


def print_saved(saved: "SavedStudy", modules: Sequence[str] = ()) -> None:
    if current().is_json:
        tables = {name: table.records() for name, table in saved.result.tables.items()}
        place = {"event": "result", "study": saved.id.hex(), "folder": str(saved.folder)}
        pace = {"steps": saved.steps, "blocks": saved.blocks}
        said = {"tables": tables, "facts": saved.result.facts, "warnings": saved.result.warnings}
        emit_json(place | pace | said)
        return
    print_report(saved)
    say(f"saved in {saved.folder}; open {saved.folder / 'report.html'}")
    if saved.has_model:
        folder = shlex.quote(str(saved.folder))
        new = "photos/" if "pipeline_tag: image" in saved.report.card_metadata else "new.csv"
        allowing = "".join(f" --allow-module {shlex.quote(name)}" for name in modules)
        here = "PYTHONPATH=. " if modules else ""
        say(f"use it:    {here}aios model predict {folder} {new} -o predictions.csv{allowing}")
        if "model" not in saved.result.documents:
            say(f"at a site: aios model adapt {folder} own.csv -o adapted")
        say(f"check it:  aios verify model {folder}")
    elif not saved.has_steps and not saved.has_rounds:
        warn("the folder lacks the messages of the steps, so nobody can repeat them from it")


def _how_to_go_on(id: Hash, out: Path) -> str:
    short = id.hex()[:12]
    return (
        f"the study goes on without you. With the same node and key, `aios study follow {short} -o "
        f"{shlex.quote(str(out))}` collects its result, and `aios study cancel {short}` ends it"
    )


@contextmanager
def showing_whole_error() -> Iterator[None]:
    """The user's own code has failed at the user's own site."""
    try:
        yield
    except Invalid as fault:
        if whole := fault.details.get("whole"):
            warn(*whole.splitlines())
        raise


@contextmanager
def _if_interrupted(text: str) -> Iterator[None]:
    try:
        yield
    except* KeyboardInterrupt:
        warn(text)
        raise
