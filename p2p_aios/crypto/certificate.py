"""Makes a self-signed certificate for TLS (RFC 5280)."""

from collections.abc import Sequence
from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from p2p_aios.codec.hosts import parse_host


def make_certificate(names: Sequence[str], begin: datetime, end: datetime) -> tuple[bytes, bytes]:
    """The certificate and its new key, in PEM. names: host names in ASCII, or IP addresses.

    It is no authority. So a client that trusts it does not let its owner speak for other names.
    """
    key, serial = ec.generate_private_key(ec.SECP256R1()), x509.random_serial_number()
    # OpenSSL finds trusted certificates by their subject, so no two may have the same.
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"AIOS node {serial:x}")])
    own = [
        x509.DNSName(name) if (address := parse_host(name)) is None else x509.IPAddress(address)
        for name in names
    ]
    # Strict clients demand key identifiers, and squid's copy has them only if the original does.
    key_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    issuer_id = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(key_id)
    certificate = (
        x509.CertificateBuilder(subject, subject, key.public_key(), serial, begin, end)
        .add_extension(x509.SubjectAlternativeName(own), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(key_id, critical=False)
        .add_extension(issuer_id, critical=False)
        .sign(key, hashes.SHA256())
    )
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return certificate.public_bytes(Encoding.PEM), secret
