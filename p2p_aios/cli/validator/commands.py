"""`aios validator`: validators register, retire, and find backers."""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.shell.arguments import (
    AddressArgument,
    ConfigOption,
    FeeOption,
    PassphraseOption,
    TimeoutOption,
    checked,
    parse_owner,
)
from p2p_aios.cli.shell.display import emit_table
from p2p_aios.cli.shell.keyring import key_address
from p2p_aios.cli.shell.names import named
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, change_session, current
from p2p_aios.cli.shell.signing import NoWaitOption, Signing, submit
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.api import VALIDATORS, Validator, Validators, view_validator
from p2p_aios.system.terminal import warn
from p2p_aios.types.registry import BackValidator, RetireValidator
from p2p_aios.units import Address, parse_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

app = new_group("Vote on blocks, or choose who does.")
RewardedOption = Annotated[
    bytes | None,
    typer.Option(
        parser=checked(parse_owner),
        metavar="ADDRESS|KEY",
        help="Account that gets the rewards, and later the bond. Default: its owner.pem.",
    ),
]


@app.command("list")
def show_list() -> None:
    """List the validators that have or can get seats, with their blocks in this epoch.

    \b
    aios validator list
    """
    found, committee = ask(lambda client: client.validators()), ask(lambda it: it.committee())
    for address in sorted({it.address for it in committee.members} - {it.address for it in found}):
        if leaving := ask(partial(_read_validator, address)):
            found += (view_validator(leaving, committee, 0),)
            warn(named(f"{format_address(address)} is leaving, but still has its seat"))
    columns = ("address", "seat", "weight", "bond", "blocks", "wrong_attestations", "owner")
    emit_table(found, Validators, columns)


async def _read_validator(address: Address, client: "Client") -> Validator | None:
    if client.trusted is not None:
        return await client.record(VALIDATORS, address)
    encoded = (await client.prove_state(VALIDATORS.prefix + address)).value
    return schema.decode(Validator, encoded) if encoded else None


@app.command()
def register(
    owner: RewardedOption = None,
    config: ConfigOption = Path("node.toml"),
    bond: Annotated[
        int | None,
        typer.Option(
            parser=checked(parse_amount),
            metavar="AMOUNT",
            help="Default: the minimum.",
        ),
    ] = None,
    fee: FeeOption = None,
    no_wait: NoWaitOption = False,
    timeout_s: TimeoutOption = 30,
    passphrase_file: PassphraseOption = None,
) -> None:
    """Offer a node as a validator, and lock its bond.

    The key of the validator pays bond and fee, so send it some coins first. The node should already
    run. It gets a seat when it has enough influence: its own, and that of its backers. A closed
    network must admit the key first: see `aios network admit`. In a private network, this asks the
    node itself, which must have caught up.

    \b
    aios node init mynode --genesis genesis.json --validator
    aios tx send aios1… 501
    aios validator register --config mynode/node.toml --owner alice
    """
    from p2p_aios.node.api import (
        load_config,
        load_identity,
        prepare_registration,
        require_caught_up,
    )

    if owner is None and not config.with_name("owner.pem").exists():
        raise typer.BadParameter("name the account that gets the rewards with --owner")
    identity = load_identity(loaded := load_config(config), passphrase_file)
    key = identity.validator
    if key is None:
        raise Invalid(
            "validator_key_missing",
            f"{config} names no validator_key; `aios node init --validator` makes one",
        )
    current().signers.append(lambda: key)
    if loaded.network.private:
        rpc = loaded.rpc
        change_session(rpc=rpc.local_url, token=rpc.token, checkpoint=None, is_rpc_named=True)
        ask(require_caught_up)
    rewarded = Address(owner or key_address(str(config.with_name("owner.pem"))))
    action = ask(lambda client: prepare_registration(client, key, identity.peer, rewarded, bond))
    submit(Signing(fee=fee, no_wait=no_wait, timeout_s=timeout_s), action, key=key)


@app.command()
@spread
def retire(signing: Signing) -> None:
    """Leave, with the key of the validator. The bond returns when no evidence counts any more.

    Let the node run until the epoch after the next one: until then, it may still have a seat.

    \b
    aios validator retire --key mynode/validator.pem
    """
    submit(signing, RetireValidator())


@app.command()
@spread
def back(validator: AddressArgument, signing: Signing) -> None:
    """Let your influence count for a validator. You can choose another one at any time.

    Your influence is what you have earned by contributions. The choice counts from the committee
    that is fixed next, two epochs ahead.

    \b
    aios validator back aios1… --key alice
    """
    submit(signing, BackValidator(Address(validator)))


@app.command()
@spread
def unback(signing: Signing) -> None:
    """Let your influence count for no validator.

    \b
    aios validator unback --key alice
    """
    submit(signing, BackValidator(None))
