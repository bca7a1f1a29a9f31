"""The certificate of a server: reads it, and notices when it is renewed."""

import logging
import ssl
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid
from p2p_aios.system.refusal import reason

_ABSENT: Final = (0, 0, 0)

log = logging.getLogger(__name__)


def read_certificate(certificate: Path, key: Path | None) -> ssl.SSLContext:
    """Both are PEM. key: None if the first file contains it.

    Raises Invalid(`certificate_unusable`).
    """
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        for file in filter(None, (certificate, key)):
            # OpenSSL does not say which file it lacks, and would wait for ever at a pipe.
            open_regular(file).close()
        context.load_cert_chain(certificate, key, password="")
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise _unusable(certificate, str(fault)) from None
    except OSError as error:
        unfit = "they must be PEM files that belong together, without a passphrase"
        why = unfit if isinstance(error, ssl.SSLError) else reason(error)
        raise _unusable(certificate, why) from None
    return context


class ServerCertificate:
    """A certificate that follows its files."""

    def __init__(self, certificate: Path, key: Path | None) -> None:
        """Raises Invalid(`certificate_unusable`)."""
        self._certificate, self._key = certificate, key
        self._seen = self._look()
        self._read()

    def context(self) -> ssl.SSLContext:
        """For a new connection. If the files have changed and are unusable, the last good ones
        stay in use: a renewal writes one after the other."""
        seen = self._look()
        if seen != self._seen:
            self._seen = seen
            try:
                self._read()
                log.info("the RPC has a new certificate, valid until %s", self.expires)
            except Invalid as fault:
                log.warning("the RPC keeps its certificate: %s", fault.message)
        return self._context

    def has_name(self, host: str) -> bool:
        """Whether it names this host or IP address. Under a wildcard, others may have nodes."""
        return host in self._names

    @property
    def is_expired(self) -> bool:
        return self.expires < datetime.now(UTC)

    def _read(self) -> None:
        # Imported here: most nodes have no certificate.
        from cryptography import x509

        context = read_certificate(self._certificate, self._key)
        names: list[object] = []
        try:
            leaf = x509.load_pem_x509_certificates(self._certificate.read_bytes())[0]
            with suppress(x509.ExtensionNotFound):
                own = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
                names += own.get_values_for_type(x509.DNSName)
                names += own.get_values_for_type(x509.IPAddress)
        except OSError, ValueError:
            raise _unusable(self._certificate, "it is no X.509 certificate in PEM") from None
        self._context, self._names = context, {str(name).lower() for name in names}
        self.expires = leaf.not_valid_after_utc

    def _look(self) -> list[tuple[int, int, int]]:
        """What changes when one of the files is replaced, written, or made readable."""
        seen = []
        for file in filter(None, (self._certificate, self._key)):
            try:
                status = file.stat()
                seen.append((status.st_ino, status.st_ctime_ns, status.st_size))
            except OSError:
                seen.append(_ABSENT)
        return seen


def _unusable(certificate: Path, why: str) -> Invalid:
    return Invalid(
        "certificate_unusable", f"cannot use the certificate {certificate} and its key: {why}"
    )
