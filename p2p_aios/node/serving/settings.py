"""What the configuration of a node means for its RPC and its job service."""

from p2p_aios.codec.url import format_url
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import require
from p2p_aios.node.config import NodeConfig
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.types.batch_api import SpendingKey
from p2p_aios.types.node_jobs import JobSettings
from p2p_aios.units import parse_amount


def rpc_config_of(config: NodeConfig) -> RpcConfig:
    """Gather the settings of the RPC."""
    section = config.rpc
    host, port = section.address
    certificate, key = (
        None if file is None else str(file) for file in (section.tls_certificate, section.tls_key)
    )
    # A multiaddress begins with /PROTOCOL/HOST/.
    announced = (config.network.announce or "").lower().split("/")[2:3]
    return RpcConfig(
        host,
        port,
        section.token,
        section.limits,
        certificate,
        key,
        section.urls,
        announced=next(filter(None, announced), None),
        is_private=config.network.private,
        trusts_loopback=section.trusts_loopback,
    )


def job_settings_of(config: NodeConfig, host: str, port: int) -> JobSettings | None:
    """Gather the settings of the job service, if the node has one.

    host, port: where the RPC listens. Programs of this machine need no TLS there.
    """
    if config.jobs is None:
        return None
    passphrase_file = config.node.passphrase_file
    return JobSettings(
        str(config.node.data / "jobs"),
        str(config.jobs.key),
        None if passphrase_file is None else str(passphrase_file),
        parse_amount(config.jobs.limit),
        config.job_models,
        format_url({"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host), port),
        require(config.rpc.token, "[jobs] needs a token"),
        config.log.level,
        config.log.format,
        tuple(
            SpendingKey(entry.name, sha256(entry.key.encode()), parse_amount(entry.limit))
            for entry in config.jobs.api_keys
        ),
        config.jobs.file_mib << 20,
        config.jobs.disk_mib << 20,
        config.jobs.confidential,
    )
