"""Whose certificates a client trusts, and what it says if TLS fails."""

import os
import re
import ssl
from pathlib import Path
from typing import Final

from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, decode_text, read_file
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.proxies import find_proxy
from p2p_aios.system.tls import client_context

CA_FILE_BYTES_MAX: Final = 4 << 20
_CERTIFICATE: Final = re.compile(
    r"-----BEGIN CERTIFICATE-----[\sA-Za-z0-9+/=]+-----END CERTIFICATE-----", re.ASCII
)
_DER_SEQUENCE: Final = b"\x30\x82"
_NOT_YET_VALID, _EXPIRED, _OTHER_NAME, _OTHER_ADDRESS = 9, 10, 62, 64
"""`X509_V_ERR_*` of OpenSSL."""
_NO_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
"""How the versions of OpenSSL describe an answer in plain HTTP."""


def read_authorities(ca_file: Path | str | None = None) -> ssl.SSLContext:
    """The authorities of the system, those in `ca_file`, and those in $AIOS_CA_FILE.

    A file may also have self-signed certificates of nodes. Raises Invalid(`ca_file_unusable`).
    """
    context = client_context()
    for file in (each for each in (ca_file, os.environ.get("AIOS_CA_FILE")) if each):
        try:
            context.load_verify_locations(cadata=read_certificates(Path(file)))
        except (FileMissing, FileUnreadable, FileMalformed) as fault:
            raise Invalid("ca_file_unusable", f"the file of authorities: {fault}") from None
        except ssl.SSLError, ValueError:
            raise Invalid(
                "ca_file_unusable",
                f"{file} has no certificate, or a damaged one; it must be a PEM file with "
                "BEGIN CERTIFICATE",
            ) from None
    return context


def read_certificates(file: Path) -> str | bytes:
    data = read_file(file, CA_FILE_BYTES_MAX)
    if data.startswith(_DER_SEQUENCE):
        return data
    return "\n".join(_CERTIFICATE.findall(decode_text(data)))


def tls_fault(url: str, error: BaseException) -> Unavailable | None:
    """What is wrong with the TLS of a node, if this has caused `error`."""
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, ssl.SSLError):
        cause = cause.__cause__ or cause.__context__
    if isinstance(cause, ssl.SSLCertVerificationError):
        why = f"the certificate of {url} {_describe(cause)}"
        if (proxy := find_proxy(url)) is not None and proxy.url != url:
            why += f"; {proxy.describe('may inspect TLS: name its authority in AIOS_CA_FILE')}"
        return Unavailable("certificate_untrusted", why, Trait.ELSEWHERE)
    if getattr(cause, "reason", None) in _NO_TLS:
        why = f"{url} does not speak TLS; write http://, or use the port of its TLS"
        return Unavailable("tls_absent", why, Trait.ELSEWHERE)
    return None


def _describe(error: ssl.SSLCertVerificationError) -> str:
    if error.verify_code == _EXPIRED:
        return "has expired; its operator must renew it"
    if error.verify_code == _NOT_YET_VALID:
        return "is not valid yet; is the clock of this machine right?"
    if error.verify_code in (_OTHER_NAME, _OTHER_ADDRESS):
        return "is for another name; use a name that it contains"
    return (
        f"is not trusted ({error.verify_message}); get the certificate or its authority from the "
        "node's operator, and name that file in AIOS_CA_FILE, or add it to the one that is named"
    )
