"""Puts the input of a call into the folder of its job."""

import shutil
from pathlib import Path

import trio

from compute.service.rows import SMALL_BYTES_MAX, spell_rows
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.system.files import replace_file, sync_folder
from p2p_aios.system.job_disk import JobDisk
from p2p_aios.types.batch_api import FILE_CONTENT
from p2p_aios.types.node_jobs import ENDED, INPUT, UPLOAD_PREFIX, NodeJobTask, RunRows


async def find_input(client: Client, root: Path, asked: RunRows) -> bytes | Path:
    """Get the rows of a call or of a blob, or find its upload.

    Raises Invalid: `data_file_missing`, `job_too_large`, and as `spell_rows`.
    """
    if asked.file is None:
        return spell_rows(asked)
    upload, most = root / (UPLOAD_PREFIX + asked.file.hex()) / FILE_CONTENT, SMALL_BYTES_MAX
    if upload.exists():
        if asked.task is NodeJobTask.TRAIN and upload.stat().st_size > most:
            why = f"the file of a training may have {most >> 20} MiB, as it is read into memory"
            raise Invalid("job_too_large", why)
        upload.with_name(ENDED).touch()
        return upload
    if not await client.has_blob(asked.file):
        raise Invalid("data_file_missing", "this node has no such file; send it to PUT /job/file")
    if (await client.blobs.size(asked.file) or 0) > most:
        raise Invalid("job_too_large", f"send more than {most >> 20} MiB to PUT /job/file")
    return await client.get_blob(asked.file, most)


async def store_input(disk: JobDisk, folder: Path, content: bytes | Path) -> None:
    """Make the folder of a job, or nothing at all. Raises as `JobDisk.claim`."""

    def store() -> None:
        if isinstance(content, Path):
            # A hard link would change the file's times, which another job may be watching.
            (folder / INPUT).symlink_to(".." / content.relative_to(disk.root))
            sync_folder(folder)
        else:
            disk.claim(folder, len(content), is_certain=False)
            replace_file(folder / INPUT, content)
        sync_folder(disk.root)

    folder.mkdir()
    try:
        await trio.to_thread.run_sync(store)
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise
