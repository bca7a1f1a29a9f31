"""`aios data`: register datasets, and see where they come from."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.blob.files import write_file
from p2p_aios.cli.data.cards import check_rows, make_cards, print_card
from p2p_aios.cli.data.confirming import confirm_card, tell_checkers
from p2p_aios.cli.shell.arguments import (
    IdArgument,
    checked,
    parse_id,
    parse_owner,
)
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.pictures import picture_format
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.storage.access import ObjectArgument, Owning, use_storage
from p2p_aios.codec import schema
from p2p_aios.codec.cid import parse_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.datasets.checks import CardCheckers, list_checkers
from p2p_aios.ledger.datasets.queries import GetDataset, GetLineage, get_dataset, get_lineage
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.provenance.commitment import commit_dataset, content_digest
from p2p_aios.provenance.croissant import (
    Description,
    format_document,
    parse_document,
    read_cards,
    read_licence,
    write_croissant,
)
from p2p_aios.provenance.licences import find_contradiction
from p2p_aios.provenance.lineage import draw_lineage, write_lineage
from p2p_aios.sdk.datasets.documents import read_document, read_names
from p2p_aios.storage.objects.keys import OwnerKeys, commitment_of
from p2p_aios.system.terminal import say, warn
from p2p_aios.tables.dataset import Dataset, read_manifest
from p2p_aios.types.datasets import DatasetId, DatasetRegistered, RegisterDataset, Use, UseTerms
from p2p_aios.units import Address, Amount, Cid, Epoch, Hash, parse_amount

app = typer.Typer(
    help="Register datasets, and see where they come from.",
    no_args_is_help=True,
    add_completion=False,
)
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


@dataclass(frozen=True, slots=True)
class UseOptions:
    """Options that say what others may do with a dataset."""

    use: Annotated[
        list[Use] | None,
        typer.Option(
            "--use",
            parser=checked(parse_use),
            metavar="TERM",
            help="no-restriction, research or health-research, and conditions such as "
            "non-commercial. Both kinds of research exclude commercial use. Default: research.",
        ),
    ] = None
    user: Annotated[
        list[bytes] | None,
        typer.Option(
            parser=checked(parse_owner), metavar="ADDRESS|KEY", help="Only these may use it."
        ),
    ] = None
    until: Annotated[
        int | None, typer.Option(min=0, metavar="EPOCH", help="Last epoch for new uses.")
    ] = None

    def terms(self) -> UseTerms:
        users = None if self.user is None else tuple(sorted(map(Address, set(self.user))))
        until = None if self.until is None else Epoch(self.until)
        return UseTerms(tuple(sorted(set(self.use or [Use.RESEARCH]))), users, until)

    def check_licence(self, licence: str) -> None:
        """Raises Invalid(`licence_contradicts_terms`). It only warns if no term was stated."""
        why = find_contradiction(licence, self.terms())
        if why is None:
            return
        if self != UseOptions():
            raise Invalid(
                "licence_contradicts_terms",
                f"{why}. Nothing is registered: leave out --license, or make the two agree",
            )
        warn(f"warning: {why}. That is the default; --use no-restriction agrees with this licence")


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
            parser=checked(parse_id),
            metavar="ID",
            help="Dataset from which this one was made. Repeat it for more.",
        ),
    ] = None,
    previous: Annotated[
        bytes | None,
        typer.Option(
            parser=checked(parse_id), metavar="ID", help="Your former version of this dataset."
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
    conditions.check_licence(license)
    dataset = read_manifest(folder)
    owner = signing.unlock()
    _, commitment = commit_dataset(dataset, OwnerKeys(owner))
    terms = conditions.terms()
    object = None if stored is None else Cid(stored)
    name, today = name or folder.absolute().name, datetime.now(UTC).date()
    said = Description(name, text, license.strip(), terms, object, owner.address, today)
    cards = make_cards(folder, dataset, label or (), lambda: owner)
    metadata = write_croissant(dataset, said, commitment, cards)
    sources = tuple(sorted(map(DatasetId, set(source or ()))))
    former = None if previous is None else DatasetId(previous)
    action = RegisterDataset(commitment, former, sources, metadata, terms)
    sent = submit(signing, action, key=owner)
    if not signing.no_wait and not current().is_json:
        _print_registered(sent, said.license)


def _print_registered(sent: Hash, licence: str) -> None:
    status = ask(lambda client: client.transaction(sent))
    for event in status.receipt.events if status.receipt else ():
        if isinstance(event, DatasetRegistered):
            emit_fields({"dataset": event.dataset.hex(), "licence": licence or NO_LICENCE})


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
    asked = GetDataset(DatasetId(id))
    record = ask(lambda client: client.read(get_dataset, asked))
    document = ask(lambda client: read_document(client, record))
    if croissant:
        if not (parsed := parse_document(document)):
            raise Invalid("metadata_malformed", "the owner has registered no Croissant document")
        say(format_document(parsed))
        return
    emit(record)
    licence = read_licence(document)
    if why := find_contradiction(licence, record.terms):
        warn(f"warning: {why}. Ask the owner what is meant")
    if not current().is_json:
        say("", f"licence: {licence or NO_LICENCE}", "")
        _print_published(record, document)


def _print_published(record: DatasetRecord, document: bytes) -> None:
    """The public data cards, and who has confirmed them."""
    for card in read_cards(document):
        print_card(card)
        say()
    say(_tell_checks(record.id))


def _tell_checks(id: DatasetId) -> str:
    return tell_checkers(ask(lambda client: client.read(list_checkers, GetDataset(id))))


@app.command()
def lineage(
    id: IdArgument,
    plot: Annotated[
        Path | None, typer.Option("--plot", "-o", help="Also draw it: .svg, .png or .pdf.")
    ] = None,
) -> None:
    """Show from which data a dataset was made, back to the beginning.

    \b
    aios data lineage 3f9c…
    aios data lineage 3f9c… --plot lineage.svg
    """
    file_format = picture_format(plot) if plot else ""
    asked = GetLineage(DatasetId(id))
    records = ask(lambda client: client.read(get_lineage, asked))
    names = ask(lambda client: read_names(client, records))
    if plot is not None:
        write_file(plot, draw_lineage(records, names, file_format))
    if current().is_json:
        emit_json([{"name": names[record.id], **schema.to_json(record)} for record in records])
    else:
        say(*write_lineage(records, names))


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
        id = DatasetId(bytes.fromhex(str(dataset)))
        record = ask(lambda client: client.read(get_dataset, GetDataset(id)))
        document = ask(lambda client: read_document(client, record))
        if current().is_json:
            emit_json([schema.to_json(each) for each in read_cards(document)])
        else:
            _print_published(record, document)
        return
    cards = make_cards(dataset, read_manifest(dataset), label or (), owning.unlock)
    if current().is_json:
        emit_json([schema.to_json(each) for each in cards])
        return
    for number, each in enumerate(cards):
        if number:
            say()
        print_card(each)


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
    owner, dataset = owning.unlock(), DatasetId(id)
    price = None if surcharge is None else Amount(surcharge)
    checkers = use_storage(
        lambda storage: confirm_card(storage.client, dataset, Cid(object), owner, price)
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
    asked = GetDataset(DatasetId(id))
    record = ask(lambda client: client.read(get_dataset, asked))
    dataset = read_manifest(folder)
    used = _parse_salt(salt) if salt else _own_salt(dataset, signing.unlock())
    if commitment_of(used, content_digest(dataset)) != record.content:
        raise Invalid(
            "content_mismatch",
            "this is not the data that was registered, or the salt or key is wrong",
        )
    document = ask(lambda client: read_document(client, record))
    check_rows(folder, dataset, read_cards(document), signing.unlock)
    if current().is_json:
        emit_json({"verified": True, "salt": used.hex()})
    else:
        say("✓ the folder holds the registered data, and its data card is right")
        say(_tell_checks(record.id))


def _own_salt(dataset: Dataset, owner: KeyPair) -> bytes:
    salt, _ = commit_dataset(dataset, OwnerKeys(owner))
    return salt


def _parse_salt(text: str) -> bytes:
    if not re.fullmatch("[0-9a-f]{64}", text):
        raise typer.BadParameter("a salt has 64 hexadecimal digits")
    return bytes.fromhex(text)
