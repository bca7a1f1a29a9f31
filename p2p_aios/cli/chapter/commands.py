"""`aios chapter`: which chapters a chain follows, and the votes of its validators for others."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, checked, unlock
from p2p_aios.cli.shell.display import emit_fields, emit_table
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.codec import schema
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_json,
    read_file,
)
from p2p_aios.errors import Invalid
from p2p_aios.ledger.api import RULEBOOK
from p2p_aios.sdk.adoption import (
    ChapterRows,
    choose_epoch,
    find_objection,
    is_free_vote,
    list_rows,
    read_chapters,
    vote_for_newest,
)
from p2p_aios.system.terminal import say, warn
from p2p_aios.types.activation import (
    PARAMETER_BYTES_MAX,
    AdoptChapter,
    Edition,
)
from p2p_aios.units import Epoch

app = new_group("Show the rules of the chain, and vote for new ones.")
COLUMNS: Final = ("edition.chapter", "edition.version", "state", "epoch", "votes", "is_known")


@app.command("list")
def show_list() -> None:
    """Show the chapters that the chain follows, those that are coming, and those with votes.

    `epoch` is the first one in which the chain follows the chapter. `known` says whether this
    version of AIOS has its rules. A node without them stops when that epoch begins.

    \b
    aios chapter list
    """
    chapters = ask(read_chapters)
    emit_table(tuple(list_rows(chapters)), ChapterRows, COLUMNS)


@app.command()
@spread
def adopt(
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the chapter.")],
    signing: Signing,
    version: Annotated[int, typer.Option(metavar="N", help="Version of the chapter.")],
    epoch: Annotated[
        int | None,
        typer.Option(
            metavar="E", min=0, help="First epoch that follows it. Default: the earliest possible."
        ),
    ] = None,
    parameters: Annotated[
        str,
        typer.Option(
            metavar="HEX|FILE",
            help="Parameters: a file with JSON, or encoded as bytes or in hexadecimal. Default: "
            "for a new version those of the chain, otherwise none.",
        ),
    ] = "",
) -> None:
    """Vote for a new chapter, a new version or new parameters, with the key of a validator.

    The chain adopts it when validators with more than 2/3 of the weight have voted for the same
    version, parameters and epoch. A vote is free, unless it replaces one that can still count.

    \b
    aios chapter adopt learning --version 2 --key validator.pem
    aios chapter adopt learning --version 2 --epoch 40 --key validator.pem
    """
    edition = checked(_parse_edition)(name, version, parameters)
    key = signing.unlock()
    chapters, params = ask(read_chapters), ask(lambda client: client.chain())[1].params
    vote = AdoptChapter(edition, choose_epoch(chapters, edition, epoch))
    if (objection := find_objection(edition, chapters, params)) is not None:
        warn(f"warning: {objection}")
    if signing.fee is None and is_free_vote(chapters, key.address):
        signing = replace(signing, fee=0)
    submit(signing, vote, key=key)
    if not current().is_json:
        emit_fields({"vote": f"{name} {version} from epoch {vote.epoch}"})


@app.command()
def upgrade(
    epoch: Annotated[
        int,
        typer.Option(
            metavar="E", min=0, max=2**63, help="First epoch with the new rules, as agreed by all."
        ),
    ],
    key: KeyOption = "default",
    no_wait: Annotated[
        bool, typer.Option("--no-wait", help="Do not wait for the votes of other validators.")
    ] = False,
    passphrase_file: PassphraseOption = None,
) -> None:
    """Vote for all chapters that are newer in this program, with the key of a validator.

    Every validator runs this with the same epoch. The chain keeps one vote of each, so the command
    waits until a chapter is adopted, and then votes for the next one. You can repeat it. It never
    adds a chapter that is a choice of its own, such as `membership` or `oracle`.

    \b
    aios chapter upgrade --epoch 40 --key validator.pem
    """
    signer = unlock(key, passphrase_file)
    editions = ask(lambda it: vote_for_newest(it, signer, Epoch(epoch), warn, waits=not no_wait))
    chapters = ask(read_chapters)
    new = {(edition.chapter, edition.version) for edition in editions}
    rows = [row for row in list_rows(chapters) if (row.edition.chapter, row.edition.version) in new]
    if rows or current().is_json:
        emit_table(tuple(rows), ChapterRows, COLUMNS)
    else:
        say("the chain already follows the newest rules")


def _parse_edition(name: str, version: int, parameters: str) -> Edition:
    """Raises Invalid: `parameters_unreadable`, and what `schema` finds; Outdated."""
    given = _read_parameters(parameters)
    if given.startswith(b"{"):
        given = _encode_parameters(Edition(name, version), given)
    edition = Edition(name, version, given)
    return schema.decode(Edition, schema.encode(edition))


def _read_parameters(given: str) -> bytes:
    try:
        return bytes.fromhex(given.removeprefix("0x"))
    except ValueError:
        pass
    try:
        return read_file(Path(given), PARAMETER_BYTES_MAX)
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise Invalid(
            "parameters_unreadable",
            f"the parameters are neither hexadecimal digits nor a readable file: {fault}",
        ) from None


def _encode_parameters(edition: Edition, text: bytes) -> bytes:
    """The parameters of a chapter that this program knows. text: a JSON object."""
    kind = RULEBOOK.chapter(edition).parameters
    if kind is None:
        raise Invalid("parameters_unreadable", f"chapter {edition.chapter!r} has no parameters")
    try:
        return schema.encode(schema.from_json(kind, parse_json(decode_text(text))))
    except FileMalformed as fault:
        raise Invalid("parameters_unreadable", f"the file cannot be used: {fault}") from None
