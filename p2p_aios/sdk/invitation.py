"""The file of an invitation: all that a guest needs to find a network, trust it, and join once.

It is JSON in base64 between two marker lines, as in PEM (RFC 7468), so that it survives mail
programs that wrap, indent or quote lines. The lines are `BEGIN AIOS INVITATION` and
`END AIOS INVITATION`, framed by dashes. Before the JSON stand the first 8 bytes of its SHA-256,
which show damage, but no forgery.

| field | content |
|---|---|
| `format` | 2. Stored files may have 1, which lacks `worker` |
| `network` | the name of the network |
| `checkpoint` | chain id and committee, as `aios node checkpoint` writes them |
| `nodes` | 1 to 16, with `url`, and perhaps `certificate` in PEM and the multiaddress `peer` |
| `name`, `roles` | what the guest becomes. The chain's record of them counts, and has the expiry |
| `secret` | the secret key of the *ticket*, in hex. It signs the guest's address once |
| `worker` | for a worker `membership`, or `coins` on a testnet; else null |
"""

import base64
import json
import re
import ssl
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import Path
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.codec.url import parse_url
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, parse_json, read_file
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.sdk.authorities import read_authorities, read_certificates
from p2p_aios.sdk.failover import NODES_MAX
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.system.files import make_parents, write_new
from p2p_aios.system.refusal import reason
from p2p_aios.types.founding import NETWORK_BYTES_MAX, NodePlace, PemCertificates
from p2p_aios.types.membership import MemberName, MemberRoles

FORMAT: Final = 2
FORMATS_READ: Final = (1, FORMAT)
WORKER_ROLE: Final = "worker"
"""Only invitations and profiles know it. The chain records a worker that is a member as a site."""
FILE_BYTES_MAX: Final = 1 << 20
CHECKSUM_BYTES: Final = 8
_ARMOUR: Final = re.compile(rb"BEGINAIOSINVITATION-+([^-]*)-+ENDAIOSINVITATION")
_LAYOUT: Final = re.compile(rb"[^!-~]|>")
"""Spaces of all kinds, marks of quotation, and what UTF-16 adds to ASCII."""


@dataclass(frozen=True, slots=True)
class KnownNode:
    url: NodePlace
    certificate: PemCertificates = ""
    peer: NodePlace = ""
    """Its multiaddress, for the nodes of members."""

    def check(self) -> "KnownNode":
        """Raises Invalid: `url_malformed`, `ca_file_unusable`, `schema_mismatch`."""
        parse_url(schema.from_json(KnownNode, schema.to_json(self)).url)
        try:
            if self.certificate:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.load_verify_locations(cadata=self.certificate)
        except ssl.SSLError, TypeError, ValueError:
            raise Invalid("ca_file_unusable", f"the certificate of {self.url} is damaged") from None
        return self


class WorkerTicket(IntEnum):
    """What the ticket of a worker gives."""

    MEMBERSHIP = 1
    COINS = 2
    """On an open network, the ticket is an account. The guest takes its balance."""


@dataclass(frozen=True, slots=True)
class Invitation:
    network: Annotated[str, Size(1, NETWORK_BYTES_MAX)]
    checkpoint: Trusted
    nodes: Annotated[tuple[KnownNode, ...], Size(1, NODES_MAX)]
    name: MemberName
    roles: MemberRoles
    secret: Annotated[bytes, Size.exactly(32)] = field(repr=False)
    worker: Annotated[WorkerTicket | None, Since(4)] = None
    """Set if the guest brings processors, and no data."""

    @property
    def role_names(self) -> list[str]:
        return [WORKER_ROLE] if self.worker else [role.name.lower() for role in self.roles]

    @property
    def ticket(self) -> KeyPair:
        return KeyPair.from_secret(self.secret)


def read_public_pem(file: Path | None) -> str:
    """Only the certificates of a file that may also hold a key. Raises as `read_authorities`."""
    if file is None:
        return ""
    read_authorities(file)
    content = read_certificates(file)
    return ssl.DER_cert_to_PEM_cert(content) if isinstance(content, bytes) else content


def encode_invitation(invitation: Invitation) -> bytes:
    content = json.dumps({"format": FORMAT, **schema.to_json(invitation)}).encode()
    body = base64.encodebytes(sha256(content)[:CHECKSUM_BYTES] + content).decode()
    return (
        f"This invites {invitation.name} to the AIOS network {invitation.network}.\n"
        "Keep it secret: whoever uses it first joins under this name.\n"
        f"-----BEGIN AIOS INVITATION-----\n{body}-----END AIOS INVITATION-----\n"
    ).encode()


def write_invitation(path: Path, invitation: Invitation) -> None:
    """Only its owner can read it. Raises Invalid(`file_exists`), Unavailable(`file_unwritable`)."""
    try:
        make_parents(path)
        write_new(path, encode_invitation(invitation))
    except FileExistsError:
        raise Invalid("file_exists", f"{path} exists already; choose another file") from None
    except OSError as error:
        raise Unavailable("file_unwritable", f"cannot write {path}: {reason(error)}") from None


def read_invitation(path: Path) -> Invitation:
    """Raises Invalid(`invitation_unreadable`), which repeats nothing of the content."""
    try:
        return _decode(read_file(path, FILE_BYTES_MAX))
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("invitation_unreadable", str(fault)) from None
    except FileMalformed as fault:
        why = str(fault)
    except Invalid, ValueError, TypeError, AttributeError, KeyError:
        why = "it is damaged; ask for it again, as an attachment"
    raise Invalid("invitation_unreadable", f"cannot use {path}: {why}")


def _decode(data: bytes) -> Invitation:
    bodies = set(_ARMOUR.findall(_LAYOUT.sub(b"", data)))
    if len(bodies) != 1:
        raise FileMalformed("it must have one invitation, with its lines BEGIN and END")
    body = base64.b64decode(bodies.pop())
    checksum, content = body[:CHECKSUM_BYTES], body[CHECKSUM_BYTES:]
    if sha256(content)[:CHECKSUM_BYTES] != checksum:
        raise ValueError("the checksum differs")
    document = parse_json(content.decode())
    if document.pop("format") not in FORMATS_READ:
        raise FileMalformed("it is from a newer version of AIOS; upgrade yours")
    invitation = schema.from_json(Invitation, document)
    for node in invitation.nodes:
        node.check()
    return invitation
