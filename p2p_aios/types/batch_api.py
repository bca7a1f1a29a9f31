"""OpenAI's Batch API, as the RPC process passes it to the job service: see `types.node_jobs`.

Each file of this API has a folder beside those of the jobs, and is removed as they are.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.units import Amount, Hash

API_KEYS_MAX: Final = 256
FILE_BYTES_MAX: Final = 64 << 20
FILE_CONTENT: Final = "content"
"""In the folder of a file, whose name is the file's id."""
BATCH_PREFIX: Final = "batch_"
"""The id of a batch is this, and then the id of its job."""
KEY_NAME_BYTES_MAX: Final = 64
KeyName = Annotated[str, Size(0, KEY_NAME_BYTES_MAX)]
_Text = Annotated[str, Size(0, 15 << 20)]


@dataclass(frozen=True, slots=True)
class SpendingKey:
    name: KeyName
    """Files, batches and costs belong to the name, so the secret can be replaced."""
    digest: Hash
    """SHA-256 of the secret."""
    limit: Amount
    """What all its jobs together may ever cost."""


SpendingKeys = Annotated[tuple[SpendingKey, ...], Size(0, API_KEYS_MAX)]


class BatchApiAction(IntEnum):
    CREATE_FILE = 1
    GET_FILE = 2
    LIST_FILES = 3
    DELETE_FILE = 4
    CREATE_BATCH = 5
    GET_BATCH = 6
    LIST_BATCHES = 7
    CANCEL_BATCH = 8


@dataclass(frozen=True, slots=True)
class BatchApiCall:
    owner: KeyName
    action: BatchApiAction
    id: _Text = ""
    """Of a file or batch, as the caller has sent it. For a new file: the folder with its draft."""
    arguments: Annotated[bytes, Size(0, 1 << 20)] = b"{}"
    """The body, the form or the query, as unchecked JSON."""
    is_retry: bool = False
    """Whether the client says that it repeats a request by itself."""


@dataclass(frozen=True, slots=True)
class BatchApiReply:
    body: _Text
    """JSON."""
