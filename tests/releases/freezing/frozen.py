"""What a release has stored, unpacked for a test.

    node/             folder of a validator that is the whole committee: chain, journal, blobs,
                      pins, columns, history
    home/             $AIOS_HOME: the keys alice and bob (encrypted), a profile, the folder of a
                      contributor, and secret test rows of alice
    inputs/           a task file with its base model and test shard, and the user's own files
    visits/           a dataset
    checkpoint.json
    testnet/          a testnet that has never run

The releases after 0.1.0 also have `answers.json`, with what they said about the chain: see
`answers`. They have the following, unless an earlier release stored it in the same way:

    clinics/          $AIOS_HOME of three contributors, with their tables and privacy budgets
    masked/           the file of their task
    pruned/           a node that has dropped old blocks
    latecomer/        a node that began with a snapshot
    backup.zip        of node/
    archive/          its finished epochs; they are also on the storage network
    founder/          the node of another, closed network, which was killed
    founder-keys.zip  its backup without the chain

At the tip, a learning task is in the COMMIT phase of its third round of four, and one of its three
contributors has committed. A job is assigned, and a storage deal runs. `stage.KEYS` has all keys.
`clinics` says where the masked task stands. From 0.13.1 on, a training is open, too.

    frozen = thaw(tmp_path)
    async with frozen.scripted(rulebook) as stage:
        await adopt(stage, Edition("learning", 2))
        await frozen.finish_task(stage)
"""

import json
from dataclasses import dataclass
from hashlib import shake_256
from pathlib import Path

from compute.contributor.commitments import CommitmentStore
from compute.contributor.enrolment import default_folder
from compute.contributor.rounds import COMMITMENTS
from p2p_aios.crypto.keys import parse_address
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.node.identity import load_genesis
from p2p_aios.store.chain import ChainStore
from p2p_aios.types.genesis import Genesis, chain_id
from tests.releases.freezing.rounds import Round, play_to_the_end
from tests.releases.freezing.stage import BY_ADDRESS, Stage, open_scripted
from tests.releases.packing import extract

DATA = Path(__file__).parent.parent / "data"
ARCHIVE, FACTS = "stored.tar.xz", "stored.json"
ANSWERS = "answers.json"
RELEASES = sorted(archive.parent.name for archive in DATA.glob(f"*/{ARCHIVE}"))
LATER_RELEASES = [release for release in RELEASES if release != "023ca4c"]
PASSPHRASE = "a passphrase of a test"
REPORT = shake_256(b"report").digest(20_000)
"""Content of the stored object."""
VISITS = "visit,ward,days\n" + "".join(f"{n},{'abc'[n % 3]},{n % 7}\n" for n in range(1, 61))
"""Source of the dataset."""


@dataclass(frozen=True)
class Frozen:
    folder: Path
    facts: dict
    """What the release said: the tip, and the ids of task, job, objects and dataset."""

    @property
    def config(self) -> Path:
        return self.folder / "node" / "node.toml"

    @property
    def data(self) -> Path:
        return self.folder / "node" / "data"

    @property
    def home(self) -> Path:
        return self.folder / "home"

    @property
    def genesis(self) -> Genesis:
        return load_genesis(self.folder / "node" / "genesis.json")

    @property
    def task(self) -> bytes:
        return bytes.fromhex(self.facts["task"])

    @property
    def contributor_folder(self) -> Path:
        return default_folder(self.home, parse_address(self.facts["contributor"]))

    @property
    def answers(self) -> dict:
        return json.loads((self.folder / ANSWERS).read_text())

    def open_store(self) -> ChainStore:
        return ChainStore.open(self.data / "chain", chain_id(self.genesis))

    def state(self) -> dict[bytes, bytes]:
        """All records at the tip. No node and no stage may be open."""
        with self.open_store() as store:
            return dict(store.state_items())

    def scripted(self, rulebook=RULEBOOK):
        """A context in which the test makes the next blocks, under the rules of this program."""
        return open_scripted(self.config, rulebook)

    async def finish_task(self, stage: Stage) -> None:
        """Play the open task to its end. Its first contributor reveals what it has on disk."""
        current = Round(stage, self.task)
        store = CommitmentStore(self.contributor_folder / COMMITMENTS)
        update = store.find(self.task, current.number, current.record.base)
        await current.play({BY_ADDRESS[parse_address(self.facts["contributor"])]: update})
        await play_to_the_end(stage, self.task)


def releases_with(fact: str) -> list[str]:
    """Those that have frozen the files or the work of which this fact tells."""
    return [name for name in RELEASES if fact in json.loads((DATA / name / FACTS).read_text())]


def thaw(folder: Path, release: str = "023ca4c") -> Frozen:
    """Unpack the files of a release into `folder`."""
    extract(DATA / release / ARCHIVE, folder)
    return Frozen(folder, json.loads((DATA / release / FACTS).read_text()))
