"""`aios storage`: stores files so that they are encrypted, and survive the loss of nodes."""

import os
import re
import stat
import sys
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, BinaryIO, Final
from urllib.parse import quote

import typer

from p2p_aios.cli.shell.arguments import OutOption, checked, parse_id, parse_owner, signing_name
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, emit_rows, warn
from p2p_aios.cli.shell.files import open_output
from p2p_aios.cli.shell.keyring import key_path, key_public
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.storage_access import ObjectArgument, Owning, use_storage
from p2p_aios.codec.cid import DAG_CBOR, format_cid, parse_cid
from p2p_aios.crypto.keys import KeyPair, format_address, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.system.steady import SteadyFile
from p2p_aios.system.terminal import say
from p2p_aios.units import Address, Cid, Hash, PublicKey, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.storage import ListedObject, StorageDeal

app = new_group("Store files on the network: encrypted, and safe if nodes are lost.")

WARNED_DAYS: Final = 3
"""`ls` warns if an object is kept for less time."""
NAMED_MAX: Final = 20
"""A warning names so many of the entries that are left out."""
PIPE: Final = Path("-")
READER_HELP: Final = "An address, a member, a public key from `aios key show`, or one of your keys."


@app.command()
@spread
def put(
    files: Annotated[
        list[Path],
        typer.Argument(metavar="PATH", help="Files or folders. `-` reads standard input."),
    ],
    owning: Owning,
    days: Annotated[
        float | None,
        typer.Option(
            min=0.001, help="Pay storage providers to keep it for so long. Default: only this node."
        ),
    ] = None,
    is_content_only: Annotated[
        bool,
        typer.Option(
            "--content-only",
            help="Keep no modes, times and empty folders. Then equal files have the same CID.",
        ),
    ] = False,
) -> None:
    """Encrypt and store files. Each gets a CID, with which you can fetch it again.

    A folder becomes one object, so that small files need little space. Modes and times are kept,
    links and owners are not. A file that changes meanwhile is refused. If the upload breaks off,
    run the same command again: it continues.

    Only your key can read the files. Without it, they are lost: keep a copy of the key.

    \b
    aios storage put photos report.pdf --days 30
    """
    account = owning.unlock()
    path = key_path(signing_name(owning.key))
    warn(f"Only the key {path} can read this. If you lose it, the data is lost: keep a copy.")
    for file in files:
        _put(file, account, days, is_content_only)


def _put(file: Path, account: KeyPair, days: float | None, is_content_only: bool) -> None:
    source = _standard_input() if file == PIPE else file
    stored = use_storage(
        lambda storage: storage.put(source, days=days, is_content_only=is_content_only), account
    )
    if stored.left_out:
        names = ", ".join(map(repr, stored.left_out[:NAMED_MAX]))
        more = len(stored.left_out) - NAMED_MAX
        rest = f", and {more} more, which --json lists" if more > 0 else ""
        warn(f"Links, pipes and devices in {file} are not stored: {names}{rest}")
    if not current().is_json:
        say(f"{format_cid(stored.cid)}  {file}")
        return
    fields = {
        "file": str(file),
        "object": format_cid(stored.cid),
        "bytes": stored.size,
        "stored_bytes": stored.stored_bytes,
        # The name of a link need not be UTF-8.
        "left_out": [
            os.fsencode(name).decode(errors="backslashreplace") for name in stored.left_out
        ],
    }
    emit_json(fields if stored.deal is None else {**fields, "deal": stored.deal.hex()})


def _standard_input() -> SteadyFile | BinaryIO:
    """With `< FILE`, it is a file that can change."""
    stream = sys.stdin.buffer
    with suppress(OSError):
        if stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            return SteadyFile(stream, Path("/dev/stdin"))
    return stream


@app.command()
@spread
def get(
    object: ObjectArgument,
    owning: Owning,
    out: Annotated[
        Path | None,
        typer.Option("--out", "-o", help="File or folder to write. Default: its name. `-`: pipe."),
    ] = None,
    start: Annotated[int, typer.Option("--from", min=0, help="First byte to write.")] = 0,
    length: Annotated[int | None, typer.Option(min=0, help="Number of bytes to write.")] = None,
) -> None:
    """Fetch a file or folder, and decrypt it. If it breaks off, run it again: it continues.

    It may be your own one, or one that its owner has granted to you. Public files (`publish`) need
    no key. They may also come from IPFS programs.

    \b
    aios storage get bafy... --out report.pdf
    """
    cid = Cid(object)
    account = owning.unlock() if cid[1] == DAG_CBOR else None
    is_part = start > 0 or length is not None
    if out == PIPE or (out is None and is_part and account is not None):
        with open_output(None) as file:
            use_storage(
                lambda storage: storage.get_into(cid, file, start=start, length=length), account
            )
        return
    place = use_storage(lambda storage: storage.get(cid, out, start=start, length=length), account)
    emit_fields({"object": format_cid(cid), "file": str(place)})


@app.command("ls")
@spread
def list_objects(owning: Owning) -> None:
    """List the files that your key has stored, on this node and at storage providers.

    \b
    aios storage ls
    """
    rows = [*map(_object_row, use_storage(lambda storage: storage.objects(), owning.unlock()))]
    emit_rows(rows, ("object", "name", "bytes", "stored_bytes", "state", "days_left"))
    for row in () if current().is_json else rows:
        if row["days_left"] is not None and row["days_left"] < WARNED_DAYS:
            remedy = f"aios storage extend {row['object']} --days 30"
            warn(f"{row['name']} will soon be deleted: {remedy}")
        if not row["was_complete"]:
            warn(f"{row['name']} was never complete: store it again")


def _object_row(listed: "ListedObject") -> dict[str, Any]:
    deal, state = listed.deal, "on this node" if listed.was_complete else "unfinished"
    return {
        "object": format_cid(listed.cid),
        "name": listed.name,
        "bytes": listed.size,
        "stored_bytes": listed.stored_bytes,
        "state": state if deal is None else f"{_columns_of(deal)} columns",
        "days_left": None if deal is None else round(deal.days_left, 2),
        "was_complete": listed.was_complete,
    }


def _columns_of(deal: "StorageDeal") -> str:
    return f"{deal.view.stored} of {len(deal.view.columns)}"


@app.command("rm")
@spread
def remove(object: ObjectArgument, owning: Owning) -> None:
    """Delete an object, and end its deal. What you paid for the future comes back.

    This takes about half an hour. Other nodes may still have copies.

    \b
    aios storage rm bafy...
    """
    cid = Cid(object)
    use_storage(lambda storage: storage.remove(cid), owning.unlock())
    emit_fields({"removed": format_cid(cid)})
    warn("The node serves it for about half an hour more. Other nodes may keep their copies.")


@app.command()
@spread
def export(
    object: ObjectArgument,
    owning: Owning,
    out: OutOption = Path("object.car"),
) -> None:
    """Write an object as a CAR archive for IPFS programs. The archive is not encrypted.

    \b
    aios storage export bafy... --out report.car
    """
    cid = use_storage(lambda storage: storage.export(Cid(object), out), owning.unlock())
    emit_fields({"cid": format_cid(cid), "file": str(out)})


@app.command()
def publish(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Everybody can read it.")],
) -> None:
    """Put a file on the node for everybody, as IPFS does it. It is not encrypted.

    A browser downloads it from the URL, or with its name from the link `download`. For IPFS
    programs, the URL is a trustless gateway.

    \b
    aios storage publish paper.pdf
    """
    cid = use_storage(lambda storage: storage.publish(file))
    url = f"{current().rpc.rstrip('/')}/ipfs/{format_cid(cid)}"
    download = f"{url}?filename={quote(os.fsencode(file.name))}"
    emit_fields({"cid": format_cid(cid), "url": url, "download": download})


@app.command()
def pin(object: ObjectArgument) -> None:
    """Keep a whole object on this node. This needs no key.

    \b
    aios storage pin bafy...
    """
    use_storage(lambda storage: storage.pin(Cid(object)))
    emit_fields({"pinned": format_cid(Cid(object))})


@app.command()
@spread
def extend(
    object: ObjectArgument,
    owning: Owning,
    days: Annotated[float, typer.Option(min=0.001, help="How much longer to keep it.")],
) -> None:
    """Pay storage providers to keep an object for longer.

    \b
    aios storage extend bafy... --days 30
    """
    end = use_storage(lambda storage: storage.extend(Cid(object), days), owning.unlock())
    emit_fields({"object": format_cid(Cid(object)), "last_epoch": end})


@app.command()
@spread
def deals(
    owning: Owning,
    object: Annotated[
        bytes | None,
        typer.Argument(parser=checked(parse_cid), metavar="OBJECT", help="Show its deal only."),
    ] = None,
) -> None:
    """List what you pay storage providers for. With an object: who has which part of it.

    \b
    aios storage deals
    aios storage deals bafy...
    """
    if object is not None:
        emit(use_storage(lambda storage: storage.deal(Cid(object)), owning.unlock()).view)
        return
    rows = [
        {
            "deal": deal.view.id.hex(),
            "object": format_cid(deal.view.map),
            "columns": _columns_of(deal),
            "aios_per_day": format_amount(deal.cost_per_day),
            "days_left": round(deal.days_left, 2),
        }
        for deal in use_storage(lambda storage: storage.deals(), owning.unlock())
    ]
    emit_rows(rows, ("object", "columns", "aios_per_day", "days_left", "deal"))


@app.command()
def health(object: ObjectArgument) -> None:
    """Try to read an object: fetch some fragments of each of its columns. This needs no key.

    \b
    aios storage health bafy...
    """
    cid = Cid(object)
    found = use_storage(lambda storage: storage.health(cid))
    emit_fields({"object": format_cid(cid), **asdict(found)})
    if found.state != "complete":
        warn(f"Some parts cannot be read now: aios storage repair {format_cid(cid)}")


@app.command()
@spread
def repair(object: ObjectArgument, owning: Owning) -> None:
    """Calculate the lost parts of an object from the others.

    Storage providers do this by themselves. This helps if your node has parts that they cannot
    find.

    \b
    aios storage repair bafy...
    """
    restored = use_storage(lambda storage: storage.repair(Cid(object)), owning.unlock())
    emit_fields({"object": format_cid(Cid(object)), "restored_fragments": restored})


@app.command()
@spread
def grant(
    object: ObjectArgument,
    readers: Annotated[list[str], typer.Argument(metavar="READER", help=READER_HELP)],
    owning: Owning,
    work: Annotated[
        bytes | None,
        typer.Option(
            "--work",
            parser=checked(parse_id),
            metavar="ID",
            help="Learning task or job: READER is your delegate, and lets its workers read the "
            "object. See `aios storage delegate`.",
        ),
    ] = None,
) -> None:
    """Let others read an object that storage providers keep for you. They need only its CID.

    The grant is on the chain: everybody sees who may read the object. It ends with the deal.

    \b
    aios storage grant bafy... aios1...
    aios storage grant bafy... aios1... --work 3f9c...
    """
    account, cid, task = owning.unlock(), Cid(object), None if work is None else Hash(work)
    named = [*map(_parse_reader, readers)]
    granted = use_storage(lambda storage: storage.grant(cid, named, work=task), account)
    emit_fields({"object": format_cid(cid), "granted": ", ".join(map(format_address, granted))})


def _parse_reader(text: str) -> Address | PublicKey:
    if text.lower().startswith("aios1"):
        return parse_address(text)
    if re.fullmatch("0[23][0-9a-fA-F]{64}", text):
        return PublicKey(bytes.fromhex(text))
    try:
        return key_public(text)
    except Invalid:
        return parse_owner(text)


@app.command()
@spread
def revoke(
    object: ObjectArgument,
    owning: Owning,
    readers: Annotated[
        list[str] | None, typer.Argument(metavar="READER", help=f"{READER_HELP} Default: all.")
    ] = None,
) -> None:
    """Take back grants, and encrypt the object with new keys.

    The object gets a new CID, which the other readers need. Whoever could read it may have kept a
    copy of the file, or its old parts: nobody can take these back.

    \b
    aios storage revoke bafy... aios1...
    """
    account, cid = owning.unlock(), Cid(object)
    named = [*map(_parse_reader, readers)] if readers else None
    renewed = use_storage(lambda storage: storage.revoke(cid, named), account)
    emit_fields({"revoked": format_cid(cid), "object": format_cid(renewed)})
    warn("The file has a new CID. Tell it to the readers who keep their grants.")


@app.command()
@spread
def delegate(
    objects: Annotated[
        list[bytes],
        typer.Argument(parser=checked(parse_cid), metavar="OBJECT", help="Their CIDs."),
    ],
    owning: Owning,
) -> None:
    """Let workers read objects when the chain draws them, until you press Ctrl-C.

    The owners must have named your key with `aios storage grant --work`. You can then read the
    objects, too. You pay a small fee for each worker. If the node is not your own, use
    --checkpoint. Otherwise, it could claim that the chain has drawn somebody.

    \b
    aios storage delegate bafy... --key carol
    """

    def tell(cid: Cid, worker: Address) -> None:
        emit_fields({"object": format_cid(cid), "worker": format_address(worker)})

    use_storage(lambda storage: storage.delegate([*map(Cid, objects)], tell), owning.unlock())
