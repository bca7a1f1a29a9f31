"""Three real contributors, which are killed in the middle of a masked task with a guarantee.

Its first round of three is settled. In the second, all have trained, paid from their privacy
budgets, and published keys. Only the last one has shared its seeds. The round needs all three, so
it can end only with the secrets in their folders.
"""

from pathlib import Path

import tomlkit
from pyarrow.csv import write_csv

from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.learning.mask_groups import awaited_seats
from p2p_aios.ledger.lookup import read_round
from p2p_aios.types.masking import MaskStep
from tests.compute.fairness.loans import LABELS, loans
from tests.releases.freezing.commands import aios, running
from tests.releases.freezing.stage import KEYS, LiveStage
from tests.releases.freezing.validators import WINDOW_BLOCKS

CLINICS = [KEYS[f"clinic {number}"] for number in range(3)]
HOMES = [Path("clinics", str(number)) for number in range(3)]
ROUNDS, ROWS = 3, 400


def contributing(stage: LiveStage, number: int, options: str = "", **where):
    """A context in which a clinic runs."""
    home, submitter = HOMES[number], format_address(KEYS["carol"].address)
    own = f"--data {home}/loans.csv --key {home}/key.pem --kinds train"
    line = f"worker join {own} --allow-submitter {submitter} {_name_all('--partner')} {options}"
    return running(line, url=stage.url, home=home, **where)


async def leave_masked_task(stage: LiveStage) -> dict:
    await _write_files()
    first, second, last = (clinic.address for clinic in CLINICS)

    def waits(number: int, step: MaskStep, *awaited: bytes) -> bool:
        record = read_round(stage.reader, task, number)
        return record and (record.step, set(awaited_seats(record))) == (step, set(awaited))

    async with contributing(stage, 0, "--epsilon 8"), contributing(stage, 1, "--epsilon 8"):
        async with contributing(stage, 2, "--epsilon 8"):
            await stage.until(lambda: all(stage.state.get(WORKERS, key.address) for key in CLINICS))
            line = "learn submit masked/task.toml --key inputs/carol.pem"
            task = bytes.fromhex((await aios(line, url=stage.url))[0]["id"])
            await stage.until(lambda: waits(0, MaskStep.SUMS))
        await stage.until(lambda: waits(1, MaskStep.KEYS, last))
    async with contributing(stage, 2):
        await stage.until(lambda: waits(1, MaskStep.SHARES, first, second))
    for home in HOMES:  # an account names the path of its data, which means nothing elsewhere
        accounts = home / "privacy" / "accounts.json"
        accounts.write_text(accounts.read_text().replace(str(Path.cwd()), ""))
    return {"masked_task": task.hex()}


async def _write_files() -> None:
    for seed, folder in enumerate((*HOMES, Path("masked"))):
        folder.mkdir(parents=True)
        write_csv(loans(ROWS, 2000 + seed).drop_columns(LABELS[1:]), folder / "loans.csv")
    for home, clinic in zip(HOMES, CLINICS, strict=True):
        save_keystore(home / "key.pem", clinic, None)
    file, rows = Path("masked/task.toml"), "--like masked/loans.csv --test masked/loans.csv"
    terms = f"--masked --epsilon 4 --rounds {ROUNDS} --rate 1 {_name_all('--contributor')}"
    await aios(f"learn new {rows} --label approved {terms} --out {file}")
    task = tomlkit.parse(file.read_text())
    task.update({f"{phase}_blocks": WINDOW_BLOCKS for phase in ("commit", "reveal", "attest")})
    file.write_text(tomlkit.dumps(task))


def _name_all(option: str) -> str:
    return " ".join(f"{option} {format_address(clinic.address)}" for clinic in CLINICS)
