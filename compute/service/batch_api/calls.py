"""Reads the arguments of each call, and answers it."""

import json
import re
import secrets
from pathlib import Path
from typing import Any, Final, assert_never

import trio

from compute.answers.skills import Json, canonical, check_names, malformed, parse_object
from compute.batch.api import ENDPOINTS
from compute.service.batch_api.batches import KeyBatches
from compute.service.batch_api.shelf import BatchShelf, Kind
from compute.service.desk import JobDesk
from compute.service.faults import describe_fault
from p2p_aios.types.batch_api import FILE_CONTENT, BatchApiAction, BatchApiCall, BatchApiReply
from p2p_aios.types.node_jobs import JobAnswer, JobQuestion

FILE_NAME_BYTES_MAX: Final = 255
# The following numbers are OpenAI's.
PAGE_FILES_MAX: Final = 10_000
PAGE_BATCHES: Final = 20
PAGE_BATCHES_MAX: Final = 100
METADATA_PAIRS_MAX: Final = 16
METADATA_KEY_CHARACTERS_MAX: Final = 64
METADATA_VALUE_CHARACTERS_MAX: Final = 512


class BatchApi:
    """It stands before the desk, and passes on all questions but its own."""

    def __init__(self, desk: JobDesk, nursery: trio.Nursery) -> None:
        self._desk, self._shelf = desk, BatchShelf(desk.means.book)
        self._batches = KeyBatches(desk, self._shelf, nursery)

    async def answer(self, question: JobQuestion) -> JobAnswer:
        if not isinstance(question, BatchApiCall):
            return await self._desk.answer(question)
        try:
            self._shelf.forget_expired()
            return BatchApiReply(json.dumps(await self._act(question)))
        except Exception as error:  # noqa: BLE001
            # Boundary: one call must not end the batches of others.
            return describe_fault(error)

    async def _act(self, call: BatchApiCall) -> Json:
        owner, arguments = call.owner, parse_object(call.arguments, "the body")
        canonical(arguments)  # It refuses what is no Unicode.
        match call.action:
            case BatchApiAction.CREATE_FILE:
                return self._create_file(owner, Path(call.id, FILE_CONTENT), arguments)
            case BatchApiAction.GET_FILE:
                return self._shelf.get(owner, "file", call.id)
            case BatchApiAction.LIST_FILES:
                check_names(arguments, ("after", "limit", "order", "purpose"))
                return self._list(owner, "file", arguments, PAGE_FILES_MAX)
            case BatchApiAction.DELETE_FILE:
                self._shelf.delete_file(owner, call.id)
                return {"id": call.id, "object": "file", "deleted": True}
            case BatchApiAction.CREATE_BATCH:
                return await self._batches.create(owner, _read_order(arguments), call.is_retry)
            case BatchApiAction.GET_BATCH:
                return await self._batches.retrieve(owner, call.id)
            case BatchApiAction.LIST_BATCHES:
                check_names(arguments, ("after", "limit"))
                query = {"limit": PAGE_BATCHES} | arguments
                return self._list(owner, "batch", query, PAGE_BATCHES_MAX)
            case BatchApiAction.CANCEL_BATCH:
                return self._batches.cancel(owner, call.id)
            case _:
                assert_never(call.action)

    def _create_file(self, owner: str, draft: Path, form: Json) -> Json:
        check_names(form, ("file", "purpose"))
        if form.get("purpose") != "batch":
            raise malformed("`purpose` must be batch")
        if len(form["file"].encode()) > FILE_NAME_BYTES_MAX:
            raise malformed(f"the name of `file` may have {FILE_NAME_BYTES_MAX} bytes")
        self._shelf.require_room(owner, draft.stat().st_size)
        id = f"file-{secrets.token_hex(16)}"
        return self._shelf.add_file(owner, id, draft, form["file"], "batch")

    def _list(self, owner: str, kind: Kind, query: Json, limit_max: int) -> Json:
        limit, order = str(query.get("limit", limit_max)), query.get("order", "desc")
        if not re.fullmatch("[1-9][0-9]{0,8}", limit) or int(limit) > limit_max:
            raise malformed(f"`limit` must be a whole number from 1 to {limit_max:,}")
        if order not in ("asc", "desc"):
            raise malformed("`order` must be asc or desc")
        entries = self._shelf.entries(owner, kind, query.get("after"), is_ascending=order == "asc")
        if "purpose" in query:
            entries = [file for file in entries if file["purpose"] == query["purpose"]]
        page = entries[: int(limit)]
        return {
            "object": "list",
            "data": page,
            "first_id": page[0]["id"] if page else None,
            "last_id": page[-1]["id"] if page else None,
            "has_more": len(entries) > len(page),
        }


def _read_order(body: Json) -> Json:
    """The parameters of a new batch. Raises Invalid(`question_malformed`)."""
    check_names(
        body, ("input_file_id", "endpoint", "completion_window", "metadata", "confidential")
    )
    if not isinstance(body.get("input_file_id"), str):
        raise malformed("`input_file_id` must be the id of a file")
    if body.get("endpoint") not in list(ENDPOINTS):
        raise malformed(f"`endpoint` must be {' or '.join(ENDPOINTS)}")
    if body.get("completion_window") != "24h":
        raise malformed("`completion_window` must be 24h")
    if body.get("metadata") is not None and not _is_metadata(body["metadata"]):
        raise malformed(
            f"`metadata` may have {METADATA_PAIRS_MAX} keys of {METADATA_KEY_CHARACTERS_MAX} "
            f"characters, each with a text of {METADATA_VALUE_CHARACTERS_MAX}"
        )
    return {"metadata": None} | body


def _is_metadata(value: Any) -> bool:
    if not isinstance(value, dict) or len(value) > METADATA_PAIRS_MAX:
        return False
    return all(
        len(key) <= METADATA_KEY_CHARACTERS_MAX
        and isinstance(text, str)
        and len(text) <= METADATA_VALUE_CHARACTERS_MAX
        for key, text in value.items()
    )
