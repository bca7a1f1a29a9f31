"""The rules by which every TLS client checks a certificate, the same in each version of Python.

Python 3.13 has changed two defaults. It demands extensions that many certificates in use lack: of
older nodes behind squid, of MySQL, and of a plain `openssl req -x509`. And it trusts a certificate
that the user has named even without its issuer. We take only the second change.
"""

import ssl
from pathlib import Path


def client_context(ca_file: Path | str | None = None) -> ssl.SSLContext:
    """Trust the certificates in this file, or else the system's authorities. Raises OSError."""
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
