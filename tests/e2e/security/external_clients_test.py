"""Tests the choice of a certificate, and the external Kafka port.

The class Cluster needs root, kcat, curl, openssl and ip, and is skipped without them.
"""

import json
import os
import pathlib
import re
import secrets
import shutil
import socket
import ssl
import subprocess
import tempfile
import unittest

from node_case import NodeCase, main

os.environ["PATH"] += ":/usr/sbin:/sbin"


def run(*command, stdin="", check=True):
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=90, check=False)
    assert done.returncode == 0 or not check, f"{command}: {done.stderr}"
    return done


def public_certificate(directory):
    """Returns the flags of logd. The wildcard also covers the external names of the nodes."""
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "60", "-subj", "/CN=public",
        "-addext", "subjectAltName=DNS:*.example.com", "-keyout", directory / "public.key",
        "-out", directory / "public.pem")
    return [f"--tls-public-cert-file={directory}/public.pem", f"--tls-public-key-file={directory}/public.key"]


@unittest.skipUnless(shutil.which("openssl"), "openssl is not installed")
class SingleNode(NodeCase):
    @classmethod
    def start_node(cls, directory, flags=()):
        with socket.create_server(("127.0.0.1", 0)) as free:
            cls.external = free.getsockname()[1]
        return super().start_node(directory, [
            *public_certificate(directory), f"--kafka-external-listen=127.0.0.1:{cls.external}",
            "--kafka-external-address=kafka.example.com:9094"])

    def test_only_https_to_a_public_name_gets_the_public_certificate(self):
        cluster, public = self.logctl("cluster", "certificate"), (self.directory / "public.pem").read_text()
        https, native = self.node.port(), int(self.node.endpoint.rpartition(":")[2])
        for port, name, authority in ((https, "logs.example.com", public), (https, "LOGS.example.com", public),
                                      (https, "127.0.0.1", cluster), (https, "localhost", cluster),
                                      (native, "127.0.0.1", cluster), (self.external, "kafka.example.com", cluster)):
            for version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
                with self.subTest(port=port, name=name, version=version):
                    context = ssl.create_default_context(cadata=authority)
                    context.maximum_version = version
                    context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname=name).close()

    def test_external_port_refuses_the_native_protocol_even_with_the_token(self):
        done = run(self.programs / "logctl", "--token-file", self.directory / "data/token", "--timeout=1s",
                   f"--endpoints=127.0.0.1:{self.external}", "stat", check=False)
        self.assertEqual(done.returncode, 5, done.stderr)

    def test_external_port_needs_a_login_even_on_loopback_without_users(self):
        self.logctl("streams", "create", "private")
        # Metadata, version 1, for all topics.
        request = bytes.fromhex("0003 0001 00000001 0000 ffffffff")
        with socket.create_connection(("127.0.0.1", self.external), 30) as client, client.makefile("rb") as replies:
            client.sendall(len(request).to_bytes(4, "big") + request)
            reply = replies.read(int.from_bytes(replies.read(4), "big"))
        self.assertIn(b"kafka.example.com" + (9094).to_bytes(4, "big"), reply)
        self.assertIn(b"log-in-with-SASL_SSL", reply)
        self.assertNotIn(b"private", reply)


@unittest.skipUnless(shutil.which("openssl"), "openssl is not installed")
class OwnCertificate(NodeCase):
    """Which clients get tls.cert_file. Python sends no server name for an IP address."""

    HOSTS = ("logs.example.com", "other.example.com", "localhost", "127.0.0.1")

    @classmethod
    def setUpClass(cls):
        pass

    def issue(self, more_names):
        run("openssl", "req", "-x509", "-key", self.root / "key", "-days", "60", "-subj", "/CN=own",
            "-addext", "subjectAltName=DNS:logs.example.com" + more_names, "-out", self.root / "new")
        (self.root / "new").rename(self.root / "cert")

    def start(self, *flags, more_names=""):
        self.root = type(self).directory = pathlib.Path(self.enterClassContext(tempfile.TemporaryDirectory()))
        run("openssl", "genrsa", "-out", self.root / "key")
        self.issue(more_names)
        type(self).node = self.start_node(self.root, [
            flag.format(self.root) for flag in ("--tls-cert-file={}/cert", "--tls-key-file={}/key", *flags)])
        self.ports = self.node.port(), int(self.node.endpoint.rpartition(":")[2])

    def others(self, port):
        """Returns the hosts whose clients do not get tls.cert_file."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

        def presented(host):
            with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname=host) as tls:
                return tls.getpeercert(binary_form=True)
        own = ssl.PEM_cert_to_DER_cert((self.root / "cert").read_text())
        return [host for host in self.HOSTS if presented(host) != own]

    def test_cluster_ca_works_until_the_certificate_covers_the_advertised_host(self):
        self.start("--tls-names=logs.example.com")
        context = ssl.create_default_context(cadata=self.logctl("cluster", "certificate"))
        for port in self.ports:
            self.assertEqual(self.others(port), ["localhost", "127.0.0.1"])
            for context.maximum_version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
                for host in "localhost", "127.0.0.1":
                    context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname=host).close()
        self.issue(",IP:127.0.0.1")
        self.wait_until(lambda: not self.others(self.ports[0]), "all clients get the new certificate")

    def test_syslog_sender_without_a_name_keeps_it(self):
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        self.start(f"--syslog-tls=127.0.0.1:{port}")
        self.assertEqual(self.others(port), ["localhost"])

    def test_client_of_a_translated_address_keeps_it(self):
        self.start(more_names=",IP:198.51.100.7")
        self.assertEqual(list(map(self.others, self.ports)), [["localhost"]] * 2)

    def test_all_clients_keep_it_beside_a_public_certificate(self):
        self.start("--tls-public-cert-file={}/cert", "--tls-public-key-file={}/key")
        self.assertEqual(list(map(self.others, self.ports)), [[], []])

    def test_all_clients_keep_it_if_the_cluster_cannot_sign(self):
        self.start("--tls-names=two words")
        self.assertEqual(list(map(self.others, self.ports)), [[], []])


class Cluster(NodeCase):
    """Three nodes share a network namespace. The clients are in another, and cannot reach port 7400."""

    @classmethod
    def setUpClass(cls):
        if not all(map(shutil.which, ("kcat", "curl", "openssl", "ip", "unshare", "nsenter"))) or run(
                "unshare", "--net", "--mount", "ip", "link", "add", "type", "veth", check=False).returncode:
            raise unittest.SkipTest("needs kcat, curl, openssl, ip and network namespaces")
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))

    def spawn(self, *command, **options):
        process = self.enterContext(subprocess.Popen(command, **options))
        self.addCleanup(process.kill)
        return process

    def namespace(self):
        """Returns the prefix of commands that run in a new namespace. It ends with a process ID."""
        holder = self.spawn("unshare", "--net", "--mount", "sh", "-ec",
                            f"mount --bind {self.directory}/hosts /etc/hosts; ip link set lo up; echo; exec cat",
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.assertTrue(holder.stdout.readline())
        return ["nsenter", "--net", "--mount", "--target", str(holder.pid)]

    def test_group_consumes_from_every_node_while_browsers_get_the_public_certificate(self):
        here, ordinals = self.directory, (4, 5, 6)
        (here / "hosts").write_text("10.9.0.1 logs.example.com\n" + "".join(
            f"127.0.0.{n} node{n}\n10.9.0.1 kafka-{n}.example.com\n" for n in ordinals))
        inside, outside = self.namespace(), self.namespace()
        run(*inside, "ip", "link", "add", "v1", "type", "veth", "peer", "name", "v2", "netns", outside[-1])
        for n, side in enumerate((inside, outside), 1):
            run(*side, "sh", "-ec", f"ip address add 10.9.0.{n}/24 dev v{n}; ip link set v{n} up")
        (here / "token").write_text(secrets.token_hex(32))
        peers = ",".join(f"node{n}:7400" for n in ordinals)
        flags = [*public_certificate(here), f"--peers={peers}", f"--token-file={here}/token", "--groups=3",
                 "--kafka-external-address=kafka-{ordinal}.example.com:910{ordinal}", "--log-level=error"]
        for n in ordinals:
            self.spawn(*inside, self.programs / "logd", *flags, f"--data={here}/{n}", f"--listen=node{n}:7400",
                       f"--http=10.9.0.1:844{n}", f"--kafka-external-listen=10.9.0.1:910{n}")
        logctl = [*inside, self.programs / "logctl", f"--token-file={here}/token", f"--endpoints={peers}"]
        self.wait_until(lambda: '"failure_tolerance":1' in run(*logctl, "cluster", "status", "-o", "json",
                                                               check=False).stdout, "the cluster is complete")
        (here / "ca.pem").write_text(run(*logctl, "cluster", "certificate").stdout)
        key = re.search("lgn_[^@]+", run(*logctl, "users", "add", "ada", "--admin").stdout)[0]
        run(*logctl, "streams", "create", "orders", "--shards=12")

        kcat = ["kcat", "-Xsecurity.protocol=SASL_SSL", f"-Xssl.ca.location={here}/ca.pem", "-Xsasl.mechanism=PLAIN",
                "-Xssl.endpoint.identification.algorithm=https", "-Xsasl.username=ada", f"-Xsasl.password={key}"]
        for side, pattern in (inside, "node{0}:7400"), (outside, "kafka-{0}.example.com:910{0}"):
            addresses = [pattern.format(n) for n in ordinals]
            for address in addresses:
                brokers = json.loads(run(*side, *kcat, "-b", address, "-LJ", "-m30").stdout)["brokers"]
                self.assertCountEqual([broker["name"] for broker in brokers], addresses)
        client = [*outside, *kcat, "-b", "kafka-4.example.com:9104"]
        run(*client, "-P", "-t", "orders", "-K:", "-Xenable.idempotence=true",
            stdin="".join(f"{n}:{n}\n" for n in range(100)))
        consumed = run(*client, "-G", "billing", "-Xauto.offset.reset=earliest", "-c100", "orders").stdout
        self.assertCountEqual(map(int, consumed.split()), range(100))
        run(*outside, "curl", "-fsS", "--noproxy", "*", "--cacert", here / "public.pem",
            "https://logs.example.com:8444/livez")


if __name__ == "__main__":
    main()
