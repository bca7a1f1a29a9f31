"""When a client needs TLS, and how it checks a certificate, the same in each version of Python.

Python 3.13 has changed two defaults. It demands extensions that many certificates in use lack: of
older nodes behind squid, of MySQL, and of a plain `openssl req -x509`. And it trusts a certificate
that the user has named even without its issuer. We take only the second change.
"""

import ssl
from pathlib import Path
from urllib.parse import urlsplit

from p2p_aios.errors import Invalid
from p2p_aios.system.addresses import is_this_machine
from p2p_aios.system.proxies import find_proxy


def client_context(ca_file: Path | str | None = None) -> ssl.SSLContext:
    """Trust the certificates in this file, or else the system's authorities. Raises OSError."""
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def require_encryption(url: str, secret: str) -> None:
    """Raises Invalid(`tls_required`) if a secret for this URL would leave the machine unencrypted.

    secret: what the message calls it. Also raises as `find_proxy`.
    """
    parts = urlsplit(url)
    if parts.scheme == "https" or (is_this_machine(parts.hostname or "") and not find_proxy(url)):
        return
    raise Invalid(
        "tls_required",
        f"{secret} would travel to {url} unencrypted; write https://, or 127.0.0.1 for this "
        "machine or a tunnel of ssh",
    )
