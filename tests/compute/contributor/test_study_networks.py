"""Real sites train a network: with large messages, and only with code that the owner allows."""

from dataclasses import replace

from compute.contributor.studies.journal import read_study_key
from compute.sdk.studies import order_study, submit_study
from compute.sdk.study_folder import save_study
from compute.verify.study import verify_study
from p2p_aios.ledger.studies.records import AGREEMENTS
from p2p_aios.types.studies import MESSAGE_BYTES_MAX, StopCause, StudyStatus
from tests.compute.contributor.test_study_site import ALL, RULES, SITES, hurry, sites  # noqa: F401
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.rpc.world import ALICE
from tests.studies.trained import patients


async def submit(sites, **options):  # noqa: F811
    ids, order = [], order_study("fedavg", label="ill", **options)

    async def send():
        ids.append(await submit_study(sites.client, ALICE, order, SITES))

    sites.nursery.start_soon(send)
    return (await sites.rig.until(lambda: ids))[0]


async def test_messages_and_a_result_above_four_mebibytes_arrive(sites):  # noqa: F811
    for site, file in enumerate(sites.files):
        patients(60, site).to_csv(file, index=False)
        await sites.start(site, studies=replace(ALL, rules=replace(RULES, allows_averaging=True)))
    id = await submit(sites, hidden=[1200, 1200], rounds=1, epochs=1)
    assert await sites.ending(id) is StudyStatus.DONE
    folder = sites.rig.folder / "model"
    await save_study(sites.client, id, ALICE, folder, with_steps=True)
    largest = max(path.stat().st_size for path in (folder / "steps").iterdir())
    assert min(largest, (folder / "result.json").stat().st_size) > MESSAGE_BYTES_MAX
    found = verify_study(folder, key=read_study_key(sites.folders[0], id))
    assert found.steps
    assert not found.differences


async def test_a_site_declines_a_module_or_a_base_before_it_joins(sites, tmp_path):  # noqa: F811
    base = write_pretrained(tmp_path / "bert", BERT)
    for options, code in (
        ({"module": "nets:Net"}, "module_not_allowed"),
        ({"model": "lora", "base": base, "text": "note"}, "base_not_allowed"),
    ):
        id = await submit(sites, **options)
        assert (await sites.ending(id))[:2] == (StopCause.DECLINED, code)
        assert sites.read(AGREEMENTS, id).joins == (None, None)
