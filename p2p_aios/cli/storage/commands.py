"""`aios storage`: stores files so that they are encrypted, and survive the loss of nodes."""

import os
from functools import partial
from pathlib import Path
from typing import Annotated, Final
from urllib.parse import quote

import typer

from p2p_aios.cli.blob.files import open_output
from p2p_aios.cli.key.keyring import key_path
from p2p_aios.cli.shell.arguments import signing_name
from p2p_aios.cli.shell.display import emit_fields, emit_json, plain_text, print_table, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.storage.access import ObjectArgument, Owning, use_store
from p2p_aios.cli.storage.deals import act, own_deal
from p2p_aios.cli.storage.keeping import (
    deals,
    extend,
    health,
    pin,
    repair,
    unknown_object,
)
from p2p_aios.cli.storage.listing import list_owned
from p2p_aios.cli.storage.publishing import fetch_file, publish_file
from p2p_aios.cli.storage.receiving import (
    choose_place,
    receive,
    send_part,
)
from p2p_aios.cli.storage.sending import send
from p2p_aios.cli.storage.sharing import delegate, grant, revoke
from p2p_aios.codec.cid import DAG_CBOR, format_cid
from p2p_aios.storage.objects.access import open_readable
from p2p_aios.storage.objects.car import write_car
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.transfer import SIZE_MAX
from p2p_aios.system.terminal import say
from p2p_aios.types.storage import EndStorage
from p2p_aios.units import Cid

app = typer.Typer(
    help="Store files on the network: encrypted, and safe if nodes are lost.",
    no_args_is_help=True,
    add_completion=False,
)

WARNED_DAYS: Final = 3
"""`ls` warns if an object is kept for less time."""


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
        stored = use_store(
            partial(send, path=file, account=account, days=days, is_content_only=is_content_only)
        )
        if current().is_json:
            emit_json(stored)
        else:
            say(f"{stored['object']}  {file}")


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
    cid, end = Cid(object), SIZE_MAX if length is None else start + length
    is_public = cid[1] != DAG_CBOR
    account = None if is_public else owning.unlock()

    async def run(store: NodeStore) -> Path | None:
        if account is None:
            return await fetch_file(store, cid, out or Path(format_cid(cid)), start, end)
        stored = await open_readable(store, cid, account)
        if start or length is not None or out == Path("-"):
            target = None if out in (None, Path("-")) else choose_place(stored, out)
            with open_output(target, is_private=True) as file:
                await send_part(stored.open_reader(), file, start, end)
            return target
        place = choose_place(stored, out)
        await receive(stored, cid, place, is_own=stored.map.owner in (None, account.address))
        return place

    place = use_store(run)
    if place is not None:
        emit_fields({"object": format_cid(cid), "file": str(place)})


@app.command("ls")
@spread
def list_objects(owning: Owning) -> None:
    """List the files that your key has stored, on this node and at storage providers.

    \b
    aios storage ls
    """
    found = use_store(partial(list_owned, account=owning.unlock()))
    if current().is_json:
        emit_json(found)
    else:
        columns = ("object", "name", "bytes", "stored_bytes", "state", "days_left")
        print_table(columns, [[plain_text(each[column]) for column in columns] for each in found])
        for each in found:
            if each["days_left"] is not None and each["days_left"] < WARNED_DAYS:
                remedy = f"aios storage extend {each['object']} --days 30"
                warn(f"{each['name']} will soon be deleted: {remedy}")
            if not each["was_complete"]:
                warn(f"{each['name']} was never complete: store it again")


@app.command("rm")
@spread
def remove(object: ObjectArgument, owning: Owning) -> None:
    """Delete an object, and end its deal. What you paid for the future comes back.

    This takes about half an hour. Other nodes may still have copies.

    \b
    aios storage rm bafy...
    """
    account, cid = owning.unlock(), Cid(object)

    async def run(store: NodeStore) -> bool:
        was_kept = await store.release(cid)
        deal = await own_deal(store.client, account.address, cid)
        if deal is not None:
            await act(store.client, account, EndStorage(deal.id))
        return was_kept or deal is not None

    if not use_store(run):
        raise unknown_object()
    emit_fields({"removed": format_cid(cid)})
    warn("The node serves it for about half an hour more. Other nodes may keep their copies.")


@app.command()
@spread
def export(
    object: ObjectArgument,
    owning: Owning,
    out: Annotated[Path, typer.Option("--out", "-o", help="File to write.")] = Path("object.car"),
) -> None:
    """Write an object as a CAR archive for IPFS programs. The archive is not encrypted.

    \b
    aios storage export bafy... --out report.car
    """
    account = owning.unlock()

    async def run(store: NodeStore) -> str:
        stored = await open_readable(store, Cid(object), account)
        with open_output(out, is_private=True) as file:
            return format_cid(await write_car(stored.pieces(), file))

    emit_fields({"cid": use_store(run), "file": str(out)})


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
    cid = use_store(partial(publish_file, file=file))
    url = f"{current().rpc.rstrip('/')}/ipfs/{format_cid(cid)}"
    download = f"{url}?filename={quote(os.fsencode(file.name))}"
    emit_fields({"cid": format_cid(cid), "url": url, "download": download})


for command in (pin, extend, deals, health, repair, grant, revoke, delegate):
    app.command()(command)
