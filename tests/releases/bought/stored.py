"""A network of a release, stopped in the middle of its jobs, and unpacked for a test.

    node/             of the only validator, with its job service
    north/            $AIOS_HOME of the founder
    university/       $AIOS_HOME of the buyer
    wallet/           $AIOS_HOME with the key from which the job service pays
    east/, west/      $AIOS_HOME of each worker, with its `site.json`
    box.invite        an invitation for a worker, which nobody has used
    inputs/, bases/   rows, images, and tiny pretrained models
    done/             a bought batch of each kind, and a bought model of each learner
    local/            the same batches from `--local`
    open/             the journals of the same batches and trainings, bought again and interrupted
    said.json         what the release was asked, with its answers

Each open batch has three parts: the first is in its journal, the second is assigned, and the third
is not ordered. Of each divided training, one part has passed, and only `east` has sealed the next.
The search and the open jobs of the service are ordered, and no worker has seen them.
"""

import json
import os
import re
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

import cbor2
import pyarrow.parquet

from p2p_aios.sdk.invitation import encode_invitation, read_invitation
from testnet.folder.ports import choose_ports
from tests.releases.packing import extract
from tests.releases.studied.network import SAID, SHIFTED_CLOCK, working_in
from tests.releases.trained.stored import DATA, ELSEWHERE, replace_path

ARCHIVE, INVITATION, NODE_CONFIG = "bought.tar.xz", Path("box.invite"), Path("node/node.toml")
RELEASES = sorted(archive.parent.name for archive in DATA.glob(f"*/{ARCHIVE}"))
SETTINGS = (str(NODE_CONFIG), "*/config.toml", "*/site.json", "*/members/*/nodes.json")
NAMING = (
    *(str(SAID), "**/*.job.json", "**/base.txt", "**/adapter_config.json"),
    "*/registered-agents/*",
)
"""Further files that name the folder."""


@contextmanager
def unpacked(release: str, folder: Path, archive: str = ARCHIVE) -> Iterator[dict]:
    """Make its files the working folder, with a free port. Gives what the release has said.

    Invitations, results, files and open batches of the API expire. So for new processes, no time
    has passed since.
    """
    extract(DATA / release / archive, folder)
    with working_in(folder) as patch:
        move_files(ELSEWHERE, Path.cwd())
        said = json.loads(SAID.read_text())
        _move_node(said["rpc"], f"127.0.0.1:{choose_ports(1)[0]}")
        clock = SHIFTED_CLOCK.format(shift_ns=said["stopped_ns"] - time.time_ns())
        Path("clock").mkdir()
        Path("clock/sitecustomize.py").write_text(clock)
        patch.setenv("PYTHONPATH", str(folder / "clock"), prepend=os.pathsep)
        yield said


def move_files(old: Path, new: Path) -> None:
    """Replace the folder in all files that name it, without the help of the program."""
    for pattern in (*SETTINGS, *NAMING):
        for file in Path().glob(pattern):
            replace_path(file, old, new)
    for jobs in Path().glob("node/data/jobs/jobs.sqlite"):  # It comes with the first job.
        _move_records(jobs, "job", "entry", "true", old, new)
    for journal in Path().rglob("*.parts"):
        _move_records(journal, "fact", "value", "key = 'record'", old, new)


def read_output(file: str):
    """Read a batch's output for a comparison. The bytes of Parquet name the library's version,
    chats have gained a remark since 0.13.1, and predictions from texts a column since 0.15.0."""
    if file.endswith(".parquet"):
        return pyarrow.parquet.read_table(file)
    content = Path(file).read_bytes()
    if re.match(rb'.*"prediction": .*"is_cut"', content):
        content = re.sub(rb', "is_cut": \w+', b"", content)
    elif re.match(rb".*prediction,.*,is_cut,error", content):
        content = re.sub(rb",(?:is_cut|true|false)(?=,)", b"", content)
    return re.sub(rb', "schema_narrowed": "[^"]*"', b"", content)


def _move_records(file: Path, table: str, column: str, where: str, old: Path, new: Path) -> None:
    """In a column of CBOR."""

    def move(value):
        if isinstance(value, list):
            return [move(part) for part in value]
        return value.replace(str(old), str(new)) if isinstance(value, str) else value

    with closing(sqlite3.connect(file, isolation_level=None)) as database:
        records = database.execute(f"SELECT rowid, {column} FROM {table} WHERE {where}")
        for row, record in records.fetchall():
            moved = cbor2.dumps(move(cbor2.loads(record)))
            database.execute(f"UPDATE {table} SET {column} = ? WHERE rowid = ?", (moved, row))
        database.execute("VACUUM")


def _move_node(old: str, new: str) -> None:
    for pattern in SETTINGS:
        for file in Path().glob(pattern):
            file.write_text(file.read_text().replace(old, new))
    invitation = read_invitation(INVITATION)
    node = replace(invitation.nodes[0], url=f"http://{new}")
    INVITATION.write_bytes(encode_invitation(replace(invitation, nodes=(node,))))
