"""`aios pash`: what accounts contribute, and what they get for this."""

from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.shell.arguments import (
    KEY_DEFAULT,
    OwnerArgument,
    OwnerOption,
    checked,
    choose_owner,
)
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table, text_of
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.crypto.keys import format_address
from p2p_aios.system.terminal import say
from p2p_aios.units import FIXED_ONE, Address, Amount, Epoch, Millis, format_amount

if TYPE_CHECKING:
    from p2p_aios.ledger.api import ContributionView, KindRewardView, PayoutView
    from p2p_aios.sdk.histories import PastReward

REWARD_COLUMNS: Final = ("kind", "value C", "Pash P", "all Pash", "pool", "reward", "reason")
STANDING_COLUMNS: Final = ("kind", "reputation", "value C", "Pash P")
HISTORY_COLUMNS: Final = ("epoch", "reward", "paid at", "height", "contributor")
NOTHING_PAID: Final = "The chain has not paid its first epoch yet."
REASONS: Final = {
    "paid": "It was paid for its work in epoch {epoch}.",
    "no_work": "It did no work that counts in epoch {epoch}. This costs nothing.",
    "never_contributed": "It has never done any work that counts.",
    "no_pash": "Its work had no value: the measured impact was zero, or its reputation is.",
    "share_of_pool": "It got its part of the pool, in proportion to the Pash.",
    "half_of_pash": "Ordered work earns at most half of what was burned for it.",
    "part_of_bond": "Standing work earns at most 1 % of P, and P is at most the worker's bond.",
    "too_little": "Its part was less than the smallest unit.",
    "forgotten": "The chain keeps the pools of the last 144 epochs.",
}
"""What the reason codes of rewards mean (`ledger.scores.queries`), in one sentence each."""

app = new_group("Show contributions and their rewards.")


@app.command()
def history(
    owner: OwnerArgument = KEY_DEFAULT,
    key: OwnerOption = None,
    count: Annotated[
        int, typer.Option("--count", "-n", min=1, help="Largest number of rewards.")
    ] = 20,
) -> None:
    """List the past rewards of an account, newest first. The node needs histories of accounts.

    The owner of a validator gets its rewards, so they are listed there.

    \b
    aios pash history
    aios pash history aios1... --count 100 --json
    """
    from p2p_aios.sdk.histories import read_rewards

    address = checked(choose_owner)(owner, key)
    found = ask(lambda client: read_rewards(client, address, count))
    if current().is_json:
        emit_json(
            [
                {
                    "epoch": reward.event.epoch,
                    "amount": str(reward.event.amount),
                    "height": reward.height,
                    "timestamp_ms": reward.timestamp_ms,
                    "contributor": format_address(reward.event.contributor),
                }
                for reward in found
            ]
        )
        return
    print_table(HISTORY_COLUMNS, [_history_row(reward) for reward in found])


@app.command()
def show(owner: OwnerArgument = KEY_DEFAULT, key: OwnerOption = None) -> None:
    """Show what an account has contributed since its last rewards, its reputation and influence.

    \b
    aios pash show
    aios pash show aios1... --json
    """
    found = _read(owner, key)
    if current().is_json:
        emit(found)
        return
    print_table(
        STANDING_COLUMNS,
        [
            (
                each.kind.name.lower(),
                f"{100 * each.reputation / FIXED_ONE:.1f} %",
                format_amount(each.value),
                format_amount(each.pash),
            )
            for each in found.kinds
        ],
    )
    say()
    chosen = "nobody" if found.counts_for is None else format_address(found.counts_for)
    emit_fields({"influence": f"{format_amount(found.influence)}, counts for {chosen}"})


@app.command()
def why(owner: OwnerArgument = KEY_DEFAULT, key: OwnerOption = None) -> None:
    """Explain the last rewards of an account, also if it got none.

    \b
    aios pash why
    aios pash why aios1... --checkpoint committee.json
    """
    found = _read(owner, key)
    if current().is_json:
        emit(found)
        return
    say(f"{format_address(found.address)}: {found.reason}")
    say(NOTHING_PAID if found.epoch is None else REASONS[found.reason].format(epoch=found.epoch))
    if found.payout is not None:
        say()
        _tell_payout(found.payout)


@app.command()
def proof(owner: OwnerArgument = KEY_DEFAULT, key: OwnerOption = None) -> None:
    """Prove the part of an account in all Pash and influence.

    \b
    aios pash proof aios1... --checkpoint committee.json
    """
    from p2p_aios.sdk.shares import read_share

    address: Address = checked(choose_owner)(owner, key)
    share, header = ask(lambda client: read_share(client, address))
    proven = {
        "height": header.height,
        "pash_root": header.pash_root.hex(),
        "pash": format_amount(Amount(share.pash)),
        "pash_total": format_amount(Amount(share.pash_total)),
        "influence_share": _percent(share.influence, share.influence_total),
    }
    absence = {} if share.absence is None else {"absence": share.absence.name.lower()}
    emit_fields(proven | absence)


@app.command()
def leaderboard(
    count: Annotated[
        int, typer.Option("--count", "-n", min=1, help="Largest number of accounts.")
    ] = 20,
) -> None:
    """List the accounts with the most influence.

    All contributions are read and checked against the chain, so nobody can be left out.

    \b
    aios pash leaderboard --count 50
    """
    from p2p_aios.sdk.shares import read_contributions

    people = ask(read_contributions)
    total = sum(found.influence for found in people.values())
    ranked = sorted(people.items(), key=lambda each: (-each[1].influence, each[0]))[:count]
    rows: list[dict[str, Any]] = [
        {
            "place": place,
            "account": format_address(address),
            "influence": _percent(found.influence, total),
            "pash": format_amount(Amount(found.pash)),
            "last_rewards": format_amount(found.payout.amount if found.payout else Amount(0)),
        }
        for place, (address, found) in enumerate(ranked, 1)
    ]
    if current().is_json:
        emit_json(rows)
    else:
        columns = ("place", "account", "influence", "pash", "last rewards")
        print_table(columns, [[str(cell) for cell in row.values()] for row in rows])


@app.command()
def epoch(number: Annotated[int, typer.Argument(metavar="EPOCH", min=0)]) -> None:
    """Show what an epoch pays for each kind of contribution.

    \b
    aios pash epoch 12
    """
    from p2p_aios.ledger.api import GetRewards, get_rewards
    from p2p_aios.types.contribution import Kind

    found = ask(lambda client: client.read(get_rewards, GetRewards(Epoch(number))))
    if current().is_json:
        emit(found)
        return
    rows = [
        (kind.name.lower(), format_amount(pool.amount), format_amount(Amount(pool.pash)))
        for kind, pool in zip(Kind, found.kinds, strict=True)
    ]
    print_table(("kind", "pool", "all Pash"), rows)
    say("", f"not paid yet: {format_amount(found.left)} AIOS")


def _read(owner: str, key: str | None) -> "ContributionView":
    from p2p_aios.ledger.api import GetContribution, get_contribution

    address: Address = checked(choose_owner)(owner, key)
    asked = GetContribution(address)
    return ask(lambda client: client.read(get_contribution, asked))


def _tell_payout(payout: "PayoutView") -> None:
    say(f"epoch {payout.epoch}: {format_amount(payout.amount)} AIOS")
    say("reward = pool × P / all Pash")
    say("but at most P / 2 for ordered work, and P / 100 for standing work", "")
    print_table(REWARD_COLUMNS, [_reward_row(each) for each in payout.kinds])
    say()
    for code in dict.fromkeys(each.reason for each in payout.kinds):
        say(f"{code}: {REASONS[code]}")


def _reward_row(each: "KindRewardView") -> tuple[str, ...]:
    numbers = (each.value, each.pash, each.pool_pash, each.pool, each.reward)
    cells = ("-" if number is None else format_amount(number) for number in numbers)
    return (each.kind.name.lower(), *cells, each.reason)


def _history_row(reward: "PastReward") -> tuple[str, ...]:
    return (
        str(reward.event.epoch),
        format_amount(reward.event.amount),
        text_of(reward.timestamp_ms, Millis),
        str(reward.height),
        format_address(reward.event.contributor),
    )


def _percent(part: int, whole: int) -> str:
    return f"{100 * part / whole:.2f} %" if whole else "-"
