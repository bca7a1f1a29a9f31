"""`aios data`: register datasets, and see where they come from."""

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, TypeVar

import typer

from p2p_aios.cli.shell.arguments import IdArgument, checked, parse_owner, parse_short_id
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table
from p2p_aios.cli.shell.files import picture_format, write_file
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.shell.storage_access import ObjectArgument, Owning
from p2p_aios.codec import schema
from p2p_aios.codec.cid import parse_cid
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid
from p2p_aios.provenance.api import (
    DataCard,
    draw_lineage,
    find_contradiction,
    format_document,
    parse_document,
    write_lineage,
    write_trainings,
)
from p2p_aios.pump.api import is_on_network
from p2p_aios.system.terminal import join_lines, say, warn
from p2p_aios.tables.dataset import read_manifest
from p2p_aios.types.cardchecks import CardFinding
from p2p_aios.types.datasets import DatasetId, Use, UseTerms
from p2p_aios.units import Address, Amount, Cid, Epoch, parse_amount

if TYPE_CHECKING:
    from p2p_aios.ledger.api import CardChecker
    from p2p_aios.sdk.datasets import DatasetClient, RegisteredDataset

T = TypeVar("T")
app = new_group("Register datasets, and see where they come from.")
NO_LICENCE: Final = "none is given"
FolderArgument = Annotated[
    Path, typer.Argument(metavar="DATASET", help="Folder that `aios pump in` has made.")
]
LabelOption = Annotated[
    list[str] | None,
    typer.Option(
        "--label",
        metavar="COLUMN",
        help="Show how often each value of this column occurs: a class, or a group of people.",
    ),
]


def parse_use(text: str) -> Use:
    """A term such as `non-commercial`. Raises Invalid(`unknown_choice`)."""
    names = {use.name.lower().replace("_", "-"): use for use in Use}
    if text not in names:
        raise Invalid("unknown_choice", f"{text!r} is none of {', '.join(names)}")
    return names[text]


_term = partial(typer.Option, rich_help_panel="Terms of use")


@dataclass(frozen=True, slots=True)
class UseOptions:
    """Options that say what others may do with a dataset."""

    use: Annotated[
        list[Use] | None,
        _term(
            "--use",
            parser=checked(parse_use),
            metavar="TERM",
            help="no-restriction, research or health-research, and conditions such as "
            "non-commercial. Both kinds of research exclude commercial use. Default: research.",
        ),
    ] = None
    user: Annotated[
        list[bytes] | None,
        _term(parser=checked(parse_owner), metavar="ADDRESS|KEY", help="Only these may use it."),
    ] = None
    until: Annotated[int | None, _term(min=0, metavar="EPOCH", help="Last epoch for new uses.")] = (
        None
    )

    def terms(self) -> UseTerms | None:
        """None if no term was stated."""
        if self == UseOptions():
            return None
        users = None if self.user is None else tuple(sorted(map(Address, set(self.user))))
        until = None if self.until is None else Epoch(self.until)
        return UseTerms(tuple(sorted(set(self.use or [Use.RESEARCH]))), users, until)


@app.command()
@spread
def register(
    folder: FolderArgument,
    signing: Signing,
    conditions: UseOptions,
    name: Annotated[str, typer.Option(help="Default: the name of the folder.")] = "",
    text: Annotated[str, typer.Option("--description", help="What the data is.")] = "",
    license: Annotated[
        str, typer.Option(metavar="URL", help="Licence, for ever. Default: none is given.")
    ] = "",
    label: LabelOption = None,
    source: Annotated[
        list[bytes] | None,
        typer.Option(
            parser=checked(parse_short_id),
            metavar="ID",
            help="Dataset from which this one was made. Repeat it for more.",
        ),
    ] = None,
    previous: Annotated[
        bytes | None,
        typer.Option(
            parser=checked(parse_short_id),
            metavar="ID",
            help="Your former version of this dataset.",
        ),
    ] = None,
    stored: Annotated[
        bytes | None,
        typer.Option(
            "--object",
            parser=checked(parse_cid),
            metavar="CID",
            help="The dataset on the storage network.",
        ),
    ] = None,
) -> None:
    """Record a dataset on the chain: a commitment to its content, and a public description.

    Nobody can read the data, or test a guess about it. The description contains the names of tables
    and columns, the numbers of rows, and the data card.

    \b
    aios pump in patients.db patients/
    aios data register patients/ --label diagnosis --use health-research
    """
    from p2p_aios.sdk.datasets.client import DatasetDetails, registered_id

    details = DatasetDetails(
        name=name,
        description=text,
        licence=license,
        terms=conditions.terms(),
        labels=label or (),
        sources=[*map(DatasetId, source or ())],
        previous=None if previous is None else DatasetId(previous),
        stored=None if stored is None else Cid(stored),
    )
    read_manifest(folder)  # before anybody types a passphrase
    owner = signing.unlock()
    action = _use(lambda datasets: datasets.prepare(folder, details), owner)
    sent = submit(signing, action, key=owner)
    if not signing.no_wait and not current().is_json:
        id = registered_id(ask(lambda client: client.transaction(sent)))
        emit_fields({"dataset": id.hex(), "licence": license.strip() or NO_LICENCE})


@app.command()
def show(
    id: IdArgument,
    croissant: Annotated[
        bool, typer.Option("--croissant", help="Print only the Croissant document.")
    ] = False,
) -> None:
    """Show the record of a dataset, its terms and its data card.

    \b
    aios data show 3f9c…
    aios data show 3f9c… --croissant > dataset.json
    """
    dataset = _use(lambda datasets: datasets.get(DatasetId(id)))
    if croissant:
        if not (parsed := parse_document(dataset.document)):
            raise Invalid("metadata_malformed", "the owner has registered no Croissant document")
        say(format_document(parsed))
        return
    emit(dataset.record)
    if why := find_contradiction(dataset.licence, dataset.record.terms):
        warn(f"warning: {why}. Ask the owner what is meant")
    if not current().is_json:
        say("", f"licence: {dataset.licence or NO_LICENCE}", "")
        _print_published(dataset)


@app.command()
def lineage(
    id: IdArgument,
    plot: Annotated[
        Path | None, typer.Option("--plot", "-o", help="Also draw it: .svg, .png or .pdf.")
    ] = None,
) -> None:
    """Show from which data a dataset was made, and the training jobs and models that name it.

    \b
    aios data lineage 3f9c…
    aios data lineage 3f9c… --plot lineage.svg
    """
    file_format = picture_format(plot) if plot else ""
    ancestors = _use(lambda datasets: datasets.lineage(DatasetId(id)))
    trainings = _use(lambda datasets: datasets.trainings(DatasetId(id)))
    records = [dataset.record for dataset in ancestors]
    names = {dataset.record.id: dataset.name for dataset in ancestors}
    if plot is not None:
        write_file(plot, draw_lineage(records, names, file_format, trainings))
    if current().is_json:
        entries = [{"name": names[record.id], **schema.to_json(record)} for record in records]
        entries[0]["trainings"] = [schema.to_json(training) for training in trainings]
        emit_json(entries)
    else:
        say(*write_lineage(records, names), *write_trainings(trainings))


@app.command()
@spread
def card(
    dataset: Annotated[
        Path,
        typer.Argument(
            metavar="DATASET", help="Folder that `aios pump in` has made, or the id of a record."
        ),
    ],
    owning: Owning,
    label: LabelOption = None,
) -> None:
    """Show how complete a dataset is, and how its classes are balanced. Nothing is published.

    For a registered dataset, this is the public card. It says which validators have confirmed it.

    \b
    aios data card patients/ --label diagnosis --label sex
    aios data card 3f9c…
    """
    if re.fullmatch("[0-9a-f]{64}", str(dataset)) and not dataset.exists():
        published = _use(lambda datasets: datasets.get(DatasetId(bytes.fromhex(str(dataset)))))
        if not current().is_json:
            _print_published(published)
            return
        cards = published.cards
    elif is_on_network(dataset):
        cards = _use(lambda datasets: datasets.cards(dataset, label or ()), owning.unlock())
    else:
        cards = _make_local_cards(dataset, label or ())
    if current().is_json:
        emit_json([schema.to_json(each) for each in cards])
        return
    for number, each in enumerate(cards):
        if number:
            say()
        _print_card(each)


@app.command()
@spread
def confirm(
    id: IdArgument,
    object: ObjectArgument,
    owning: Owning,
    surcharge: Annotated[
        int | None,
        typer.Option(
            parser=checked(parse_amount),
            metavar="AMOUNT",
            help="AIOS that pay for the check. More help if validators are busy. Default: 1 for "
            "each 256 MiB.",
        ),
    ] = None,
) -> None:
    """Let validators check the data card of your dataset. The object is its folder.

    The chain draws three of them, and they can then read all rows. They count them again, and the
    chain records what they found. This costs one AIOS for each 256 MiB. If the node is not your
    own, use --checkpoint. Otherwise, it could claim that the chain has drawn somebody else.

    The first check also locks 50 AIOS. You get them back only when at least half of all drawn
    validators have confirmed the card. If the command was interrupted, or validators were silent,
    run it again.

    \b
    aios storage put patients/ --days 30
    aios data confirm 3f9c… bafy…
    """
    from p2p_aios.ledger.api import CardCheckers

    price = None if surcharge is None else Amount(surcharge)
    checkers = _use(
        lambda datasets: datasets.confirm(DatasetId(id), Cid(object), surcharge=price),
        owning.unlock(),
    )
    if current().is_json:
        emit(checkers, CardCheckers)
    else:
        say(tell_checkers(checkers))


@app.command()
@spread
def verify(
    id: IdArgument,
    folder: FolderArgument,
    signing: Signing,
    salt: Annotated[
        str, typer.Option(metavar="HEX", help="From the owner. Default: that of your own key.")
    ] = "",
) -> None:
    """Check that a folder holds exactly the data that a record names.

    The owner can check it with the key that registered it. Others need the salt: `--json` shows it
    to the owner.

    \b
    aios data verify 3f9c… patients/
    """
    if salt and not re.fullmatch("[0-9a-f]{64}", salt):
        raise typer.BadParameter("a salt has 64 hexadecimal digits")
    key = signing.unlock() if not salt or is_on_network(folder) else None
    used = _use(lambda datasets: datasets.verify(DatasetId(id), folder, bytes.fromhex(salt)), key)
    if current().is_json:
        emit_json({"verified": True, "salt": used.hex()})
    else:
        say("✓ the folder holds the registered data, and its data card is right")
        say(tell_checkers(_use(lambda datasets: datasets.checkers(DatasetId(id)))))


def _use(act: "Callable[[DatasetClient], Awaitable[T]]", key: KeyPair | None = None) -> T:
    """Run `act` at the session's node, and show its progress and its warnings."""
    from p2p_aios.sdk.datasets import DatasetClient

    with open_steps() as step:
        return ask(
            lambda client: act(DatasetClient(client, key, on_progress=step, on_warning=warn))
        )


def _make_local_cards(folder: Path, labels: Sequence[str]) -> tuple[DataCard, ...]:
    """The rows are in the folder. So no node is asked, and its checkpoint is not read."""
    import trio

    from p2p_aios.sdk import Client
    from p2p_aios.sdk.datasets import DatasetClient

    return trio.run(DatasetClient(Client(current().rpc)).cards, folder, labels)


def _print_published(dataset: "RegisteredDataset") -> None:
    """The public data cards, and who has confirmed them."""
    for card in dataset.cards:
        _print_card(card)
        say()
    say(tell_checkers(_use(lambda datasets: datasets.checkers(dataset.record.id))))


def _print_card(card: DataCard) -> None:
    say(f"{card.table}: {card.rows} rows")
    rows = [[column.name, _share(column.present, card)] for column in card.columns]
    print_table(("column", "complete"), rows)
    for balance in card.balances:
        shown = [[each.value, str(each.rows), _share(each.rows, card)] for each in balance.counts]
        if balance.hidden:
            shown.append(["(rare or missing)", str(balance.hidden), _share(balance.hidden, card)])
        say()
        print_table((balance.column, "rows", "share"), shown)


def _share(rows: int, card: DataCard) -> str:
    return f"{100 * rows / max(1, card.rows):.1f} %"


def tell_checkers(checkers: "Sequence[CardChecker]") -> str:
    """Who has confirmed a data card, in sentences."""
    found = Counter(each.finding for each in checkers)
    if not found:
        return "No validator has checked this data card: it is what the owner says."
    right = [each.validator for each in checkers if each.finding is CardFinding.RIGHT]
    told = [f"Confirmed by {len(right)} of {found.total()} drawn validators."]
    told += [f"  {format_address(validator)}" for validator in right]
    if wrong := found[CardFinding.WRONG_CARD]:
        told.append(f"{wrong} of them got another data card.")
    if other := found[CardFinding.OTHER_DATA]:
        told.append(f"For {other} of them, the file did not hold the registered data.")
    if silent := found[None]:
        told.append(f"{silent} of them have not answered.")
    return join_lines(*told)
