"""Tests the choice of a certificate, and the external Kafka port.

The last test needs root, kcat, curl and ip, and is skipped without them.
"""

import json
import socket
import ssl
import subprocess

import pytest

from tests.harness import find_program, free_port, output_of, wait_until
from tests.harness.certificates import make_certificate, openssl, unverified_tls

pytestmark = pytest.mark.needs("openssl")
IP = find_program("ip")


def public_certificate(directory):
    """Returns the flags of logd. The wildcard also covers the external names of the nodes."""
    key = directory / "public.key"
    certificate = make_certificate(directory / "public.pem", "DNS:*.example.com", key=key, rsa=True)
    return [f"--tls-public-cert-file={certificate}", f"--tls-public-key-file={key}"]


def handshake(context, port, name):
    return context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30),
                               server_hostname=name)


class TestSingleNode:
    @pytest.fixture(scope="class")
    @classmethod
    def external(cls):
        return free_port()

    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster, external):
        return class_cluster.start_node(
            "--groups", "2", *public_certificate(class_cluster.directory),
            f"--kafka-external-listen=127.0.0.1:{external}",
            "--kafka-external-address=kafka.example.com:9094")

    def test_only_https_to_a_public_name_gets_the_public_certificate(self, node, external):
        cluster = node.logctl("cluster", "certificate")
        public = (node.cluster.directory / "public.pem").read_text()
        https, native = node.http_port, node.port
        for port, name, authority in ((https, "logs.example.com", public),
                                      (https, "LOGS.example.com", public),
                                      (https, "127.0.0.1", cluster), (https, "localhost", cluster),
                                      (native, "127.0.0.1", cluster),
                                      (external, "kafka.example.com", cluster)):
            for version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
                context = ssl.create_default_context(cadata=authority)
                context.maximum_version = version
                handshake(context, port, name).close()

    def test_external_port_refuses_the_native_protocol_even_with_the_token(self, node, external):
        node.logctl_error("--timeout=1s", f"--endpoints=127.0.0.1:{external}", "stat", code=5)

    def test_external_port_needs_a_login_even_on_loopback_without_users(self, node, external):
        node.logctl("streams", "create", "private")
        # Metadata, version 1, for all topics.
        request = bytes.fromhex("0003 0001 00000001 0000 ffffffff")
        with socket.create_connection(("127.0.0.1", external), 30) as client, \
                client.makefile("rb") as replies:
            client.sendall(len(request).to_bytes(4, "big") + request)
            reply = replies.read(int.from_bytes(replies.read(4), "big"))
        assert b"kafka.example.com" + (9094).to_bytes(4, "big") in reply
        assert b"log-in-with-SASL_SSL" in reply
        assert b"private" not in reply


def issue(cluster, more_names):
    """Replaces the file "cert" in the directory of the cluster."""
    root = cluster.directory
    openssl("req", "-x509", "-key", root / "key", "-days", "60", "-subj", "/CN=own",
            "-addext", "subjectAltName=DNS:logs.example.com" + more_names, "-out", root / "new")
    (root / "new").rename(root / "cert")


def start_with_certificate(cluster, *flags, more_names=""):
    """In `flags`, "{}" stands for the directory of the files "cert" and "key"."""
    openssl("genrsa", "-out", cluster.directory / "key")
    issue(cluster, more_names)
    cluster.flags = ("--groups", "2")
    flags = ("--tls-cert-file={}/cert", "--tls-key-file={}/key", *flags)
    return cluster.start_node(*(flag.format(cluster.directory) for flag in flags))


def others(node, port):
    """Returns the hosts whose clients do not get tls.cert_file."""
    def presented(host):
        with handshake(unverified_tls(), port, host) as tls:
            return tls.getpeercert(binary_form=True)
    own = ssl.PEM_cert_to_DER_cert((node.cluster.directory / "cert").read_text())
    hosts = "logs.example.com", "other.example.com", "localhost", "127.0.0.1"
    return [host for host in hosts if presented(host) != own]


class TestOwnCertificate:
    """Which clients get tls.cert_file. Python sends no server name for an IP address."""

    def test_cluster_ca_works_until_the_certificate_covers_the_advertised_host(self, cluster):
        node = start_with_certificate(cluster, "--tls-names=logs.example.com")
        context = node.tls()
        for port in node.http_port, node.port:
            assert others(node, port) == ["localhost", "127.0.0.1"]
            for context.maximum_version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
                for host in "localhost", "127.0.0.1":
                    handshake(context, port, host).close()
        issue(cluster, ",IP:127.0.0.1")
        wait_until(lambda: not others(node, node.http_port), "all clients get the new certificate")

    def test_syslog_sender_without_a_name_keeps_it(self, cluster):
        port = free_port()
        node = start_with_certificate(cluster, f"--syslog-tls=127.0.0.1:{port}")
        assert others(node, port) == ["localhost"]

    def test_client_of_a_translated_address_keeps_it(self, cluster):
        node = start_with_certificate(cluster, more_names=",IP:198.51.100.7")
        assert [others(node, node.http_port), others(node, node.port)] == [["localhost"]] * 2

    def test_all_clients_keep_it_beside_a_public_certificate(self, cluster):
        node = start_with_certificate(cluster, "--tls-public-cert-file={}/cert",
                                      "--tls-public-key-file={}/key")
        assert [others(node, node.http_port), others(node, node.port)] == [[], []]

    def test_all_clients_keep_it_if_the_cluster_cannot_sign(self, cluster):
        node = start_with_certificate(cluster, "--tls-names=two words")
        assert [others(node, node.http_port), others(node, node.port)] == [[], []]


def namespace(cluster):
    """Returns the prefix of commands that run in a new namespace. It ends with a process ID."""
    holder = cluster.spawn(
        "unshare", "--net", "--mount", "sh",
        "-ec", f"mount --bind hosts /etc/hosts; {IP} link set lo up; echo; exec cat",
        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert holder.stdout.readline()
    return ["nsenter", "--net", "--mount", "--target", str(holder.pid)]


@pytest.mark.needs("kcat", "curl", "ip", "unshare", "nsenter")
def test_group_consumes_from_every_node_while_browsers_get_the_public_certificate(cluster):
    """Three nodes share a namespace. The clients are in another, and cannot reach port 7400."""
    if cluster.run("unshare", "--net", "--mount", IP, "link", "add", "type", "veth").returncode:
        pytest.skip("needs network namespaces")

    def run(*command, **options):
        return output_of(cluster.run(*command, **options))

    here, ordinals = cluster.directory, (4, 5, 6)
    (here / "hosts").write_text("10.9.0.1 logs.example.com\n" + "".join(
        f"127.0.0.{n} node{n}\n10.9.0.1 kafka-{n}.example.com\n" for n in ordinals))
    inside, outside = namespace(cluster), namespace(cluster)
    run(*inside, IP, "link", "add", "v1", "type", "veth", "peer", "name", "v2", "netns",
        outside[-1])
    for n, side in enumerate((inside, outside), 1):
        run(*side, "sh", "-ec", f"{IP} address add 10.9.0.{n}/24 dev v{n}; {IP} link set v{n} up")
    cluster.wrapper = inside
    cluster.flags = [
        *public_certificate(here), "--peers=" + ",".join(f"node{n}:7400" for n in ordinals),
        f"--token-file={cluster.new_token()}", "--groups=3", "--log-level=error",
        "--kafka-external-address=kafka-{ordinal}.example.com:910{ordinal}"]
    for n in ordinals:
        cluster.add_node(f"--http=10.9.0.1:844{n}", f"--kafka-external-listen=10.9.0.1:910{n}",
                         host=f"node{n}", port=7400, join=False).spawn()
    cluster.wait_until_replicated()
    authority, key = cluster.ca_file(), cluster.add_admin().key
    cluster.logctl("streams", "create", "orders", "--shards=12")

    kcat = ["kcat", "-Xsecurity.protocol=SASL_SSL", f"-Xssl.ca.location={authority}",
            "-Xsasl.mechanism=PLAIN", "-Xssl.endpoint.identification.algorithm=https",
            "-Xsasl.username=ada", f"-Xsasl.password={key}"]
    for side, pattern in (inside, "node{0}:7400"), (outside, "kafka-{0}.example.com:910{0}"):
        addresses = [pattern.format(n) for n in ordinals]
        for address in addresses:
            brokers = json.loads(run(*side, *kcat, "-b", address, "-LJ", "-m30"))["brokers"]
            assert sorted(broker["name"] for broker in brokers) == sorted(addresses)
    client = [*outside, *kcat, "-b", "kafka-4.example.com:9104"]
    run(*client, "-P", "-t", "orders", "-K:", "-Xenable.idempotence=true",
        stdin="".join(f"{n}:{n}\n" for n in range(100)))
    consumed = run(*client, "-G", "billing", "-Xauto.offset.reset=earliest", "-c100", "orders")
    assert sorted(map(int, consumed.split())) == list(range(100))
    run(*outside, "curl", "-fsS", "--noproxy", "*", "--cacert", here / "public.pem",
        "https://logs.example.com:8444/livez")
