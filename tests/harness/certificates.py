"""Keys and certificates, made with the openssl command."""

import ssl

from tests.harness.process import output_of, run


def openssl(*words, stdin=b"", **options):
    """Returns the output of a command that must succeed, as bytes."""
    return output_of(run("openssl", *words, stdin=stdin, text=False, **options))


def make_certificate(path, names=None, *, issuer=None, key=None, rsa=False, days=60):
    """Writes a certificate with the common name `path.stem`, and returns `path`.

    `names` are its alternative names, such as "IP:127.0.0.1,DNS:localhost"; without them, it is an
    authority. `issuer` is the file of such an authority, and the default is to sign it itself. The
    new private key, P-256 or RSA, is written to the path `key`, or else into the same file.
    """
    algorithm = ["rsa:2048"] if rsa else ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    extension = f"subjectAltName={names}" if names else "keyUsage=keyCertSign"
    leaf = ["-addext", "basicConstraints=CA:FALSE", "-CA", issuer] if issuer else []
    openssl("req", "-x509", "-newkey", *algorithm, "-nodes", "-days", days, "-subj",
            f"/CN={path.stem}", "-addext", extension, *leaf, "-keyout", key or path, "-out", path)
    return path


def unverified_tls():
    """Returns a client's context that accepts any certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def server_tls(certificate, key=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context
