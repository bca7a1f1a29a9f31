"""`aios blob`: stores and fetches files by their CID."""

import base64
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, BinaryIO, Final

import typer

from p2p_aios.cli.shell.arguments import StdoutOption, checked
from p2p_aios.cli.shell.display import emit_either, emit_fields
from p2p_aios.cli.shell.files import open_output
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec.cid import DAG_CBOR, DAG_PB, format_cid, parse_cid
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_spool
from p2p_aios.system.steady import SteadyFile
from p2p_aios.units import Cid

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

BLOB_BYTES_MAX: Final = 64 << 20
_PIECE_BYTES: Final = 1 << 18

app = new_group("Store and fetch files by their CID.")
CidArgument = Annotated[bytes, typer.Argument(parser=checked(parse_cid), metavar="CID")]


@app.command()
def put(
    files: Annotated[list[Path], typer.Argument(metavar="FILE", help="At most 64 MiB each.")],
) -> None:
    """Store files on the node, and print the CID of each.

    \b
    aios blob put base.bin test.bin
    """
    for file in files:
        with _open_copy(file) as opened:
            cid = format_cid(ask(lambda client, file=opened: client.blobs.put_file(file)))  # type: ignore[misc]
            size = opened.tell()
        emit_either({"file": str(file), "bytes": size, "cid": cid}, f"{cid}  {file}")


@contextmanager
def _open_copy(file: Path) -> Iterator[BinaryIO]:
    """A copy of a file, to upload it as one blob. The file may change after it was hashed."""
    try:
        with open_regular(file) as opened, open_spool() as copy:
            source = SteadyFile(opened, file)
            if source.status.st_size > BLOB_BYTES_MAX:
                raise Invalid("blob_too_large", f"{file} is larger than 64 MiB")
            copy.writelines(iter(lambda: source.read(_PIECE_BYTES), b""))
            yield copy
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("blob_file_unreadable", str(fault)) from None


@app.command()
def get(
    cid: CidArgument,
    out: StdoutOption = None,
) -> None:
    """Fetch a blob from the node or its peers, and check that it matches its CID.

    \b
    aios blob get bafk... --out model.bin
    """
    if out is None and sys.stdout.isatty() and not current().is_json:
        raise Invalid(
            "output_binary", "a blob is binary and cannot be shown here: name a file with --out"
        )
    told: dict[str, object] = {"cid": format_cid(Cid(cid))}
    if out is None and current().is_json:
        data = ask(lambda client: client.get_blob(Cid(cid)))
        emit_fields({**told, "bytes": len(data), "base64": base64.b64encode(data).decode()})
        return
    with open_output(out) as file:
        told["bytes"] = ask(lambda client: client.blobs.get_into(Cid(cid), file))
    if out is not None:
        emit_fields({**told, "file": str(out)})


@app.command()
def show(cid: CidArgument) -> None:
    """Show whether the node has a blob, and its size.

    \b
    aios blob show bafk...
    """

    async def look(client: "Client") -> int | None:
        return await client.blobs.size(Cid(cid)) if await client.has_blob(Cid(cid)) else None

    length = ask(look)
    emit_fields(
        {
            "cid": format_cid(Cid(cid)),
            "codec": {DAG_CBOR: "dag-cbor", DAG_PB: "dag-pb"}.get(cid[1], "raw"),
            "is_held": length is not None,
            "bytes": length,
        }
    )
