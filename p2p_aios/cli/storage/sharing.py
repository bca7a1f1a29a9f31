"""Commands about who may read an object."""

from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import checked, parse_id
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.storage.access import ObjectArgument, Owning, use_store
from p2p_aios.cli.storage.deals import act
from p2p_aios.cli.storage.delegation import serve_workers
from p2p_aios.cli.storage.keeping import require_deal
from p2p_aios.cli.storage.readers import find_reader, read_address
from p2p_aios.cli.storage.renewal import renew
from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.crypto.keys import address_of, format_address
from p2p_aios.storage.objects.access import open_readable
from p2p_aios.storage.objects.keys import wrap
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.system.terminal import warn
from p2p_aios.types.grants import Grant, GrantFile
from p2p_aios.units import Address, Cid, Hash

READER_HELP: Final = "An address, a public key from `aios key show`, or one of your keys."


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
    account, cid = owning.unlock(), Cid(object)

    async def run(store: NodeStore) -> list[str]:
        deal = await require_deal(store.client, account.address, cid)
        stored = await open_readable(store, cid, account)
        named = [await find_reader(store.client, text) for text in readers]
        task = None if work is None else Hash(work)
        grants = tuple(Grant(reader, wrap(stored.key, reader), task) for reader in named)
        await act(store.client, account, GrantFile(deal.id, grants))
        return [format_address(address_of(reader)) for reader in named]

    emit_fields({"object": format_cid(cid), "granted": ", ".join(use_store(run))})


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
    named = [*map(read_address, readers or ())]
    renewed = use_store(lambda store: renew(store, cid, account, named))
    emit_fields({"revoked": format_cid(cid), "object": format_cid(renewed)})
    warn("The file has a new CID. Tell it to the readers who keep their grants.")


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
    account = owning.unlock()

    def tell(cid: Cid, worker: Address) -> None:
        emit_fields({"object": format_cid(cid), "worker": format_address(worker)})

    use_store(lambda store: serve_workers(store, [*map(Cid, objects)], account, tell))
