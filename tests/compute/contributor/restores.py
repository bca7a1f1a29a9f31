"""Sets a running site back to a backup, at the one moment at which the chain cannot show that."""

import shutil
from collections import defaultdict

from compute.contributor.studies.attending import AttendedStudy
from compute.sdk.studies import submit_study
from tests.compute.contributor.test_study_site import SITES
from tests.rpc.world import ALICE


async def submit_order(sites, order):
    ids = []

    async def send():
        ids.append(await submit_study(sites.client, ALICE, order, SITES))

    sites.nursery.start_soon(send)
    return (await sites.rig.until(lambda: ids))[0]


async def restore_after_upload(sites, id, step, start, monkeypatch):
    """Site 0 uploads its message of this step, loses the transaction, and starts from a backup.

    Returns, by step, the CID that each of its runs has uploaded. It grows while the site runs.
    """
    folder, backup = sites.folders[0], sites.rig.folder / "backup"
    sent, seen, answer = defaultdict(list), set(), AttendedStudy._answer

    async def watch(study, visit, part, record):
        action = await answer(study, visit, part, record)
        if action is None or part.place:
            return action
        if (study, action) not in seen:
            seen.add((study, action))
            sent[action.step].append(action.message)
        return None if backup.exists() else action

    await sites.halt(id, step - 1)
    shutil.copytree(folder, backup)
    monkeypatch.setattr(AttendedStudy, "_answer", watch)
    await start()
    await sites.rig.until(lambda: sent[step])
    await sites.stop(0)
    shutil.rmtree(folder)
    backup.rename(folder)
    await start()
    return sent
