"""`blob.retention`: for how long this node keeps models and the blobs of rounds."""

from dataclasses import dataclass
from typing import Final

from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.types.retention import AskedCids, Retention


@dataclass(frozen=True, slots=True)
class GetRetention:
    cids: AskedCids = ()


@method("blob.retention", GetRetention, Retention)
async def get_retention(service: Service, asked: GetRetention) -> Retention:
    """Until when this node keeps these blobs, and how full its store is."""
    return await service.backend.retention(asked.cids)


METHODS: Final = (get_retention,)
