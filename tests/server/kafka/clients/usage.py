"""Kafka's tools, rsyslog, logins, and the messages that users see."""

import concurrent.futures
import contextlib
import json
import re
import socket
import subprocess
import threading

from tests.harness import wait_until
from tests.server.kafka.clients.basics import check_read, write
from tests.server.kafka.clients.rig import CLIENTS, MAIN_CLIENTS

TOOLS = {"topics": "org.apache.kafka.tools.TopicCommand",
         "configs": "org.apache.kafka.tools.ConfigCommand",
         "consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
         "delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
         "get-offsets": "org.apache.kafka.tools.GetOffsetShell"}

RSYSLOG = """
module(load="imfile")
module(load="omkafka")
input(type="imfile" file="{directory}/lines" tag="app")
action(type="omkafka" broker="{broker}" topic="syslog" partitions.auto="on")
"""


def tools(rig):
    rig.start_nodes(3)

    def tool(line, expected):
        name, *words = line.split()
        done = rig.run(*rig.java("java-4.4.0", TOOLS[name]), "--bootstrap-server", rig.bootstrap,
                       *words, stderr=subprocess.STDOUT, timeout=90)
        shown = re.sub(r"(?m)^(SLF4J|\tat ).*\n", "", done.stdout)
        print(f"$ kafka-{line}\n{shown.strip()}")
        with rig.case(line):
            assert re.search(expected, shown), f"expected {expected}"

    tool("topics --create --topic t --partitions 2 --replication-factor 3", "Created topic t")
    tool("topics --list", "^t\n$")
    tool("topics --alter --topic t --partitions 1", "must be larger")
    tool("configs --alter --topic t --add-config retention.ms=3600000", "Completed")
    assert rig.logctl_json("streams", "describe", "t")[0]["retention_ms"] == 3600000
    tool("configs --describe --topic t", "retention.ms=3600000")
    tool("topics --describe --topic t", "PartitionCount: 2")
    keys = list(write(rig, "franz-go", "t", [(f"k{i}", "none") for i in range(40)]))
    member = rig.driver("franz-go", "consume", topic="t", group="g", commit="sync")
    check_read([member], keys)
    tool("consumer-groups --list", "^g\n$")
    tool("consumer-groups --describe --group g", r"g +t +1 +(\d+) +\1 +0 +\S+ +\S*127.0.0.1")
    tool("consumer-groups --delete --group g", "GroupNotEmpty")
    member.finish()
    tool("consumer-groups --reset-offsets --group g --topic t --to-earliest --execute", "t +1 +0")
    member = rig.driver("franz-go", "consume", topic="t", group="g", protocol="consumer")
    check_read([member], keys)
    tool("consumer-groups --list --type", "g +Consumer")
    tool("consumer-groups --describe --group g --members --verbose", r"t:0,1 +\d+ +t:0,1")
    tool("consumer-groups --describe --group g --state", "uniform +Stable +1")
    member.finish()
    tool("consumer-groups --delete --group g", "successful")
    offsets = rig.directory / "offsets.json"
    offsets.write_text(json.dumps({"partitions": [{"topic": "t", "partition": 0, "offset": 5}]}))
    tool(f"delete-records --offset-json-file {offsets}", "low_watermark: 5")
    tool("get-offsets --topic t --time earliest", "t:0:5")
    tool("topics --delete --topic t", "^$")
    assert "t" not in rig.logctl("streams", "ls").split()


def rsyslog(rig):
    rig.start_nodes(3)
    lines = [f"line {i}" for i in range(1000)]
    (rig.directory / "lines").write_text("\n".join(lines) + "\n")
    settings = rig.directory / "rsyslog.conf"
    settings.write_text(
        RSYSLOG.format(directory=rig.directory, broker=rig.nodes[0].endpoint))
    rig.spawn("rsyslogd", "-n", "-iNONE", "-f", settings, log="rsyslogd.log")

    def stored():
        return re.findall(r"line \d+", rig.run_logctl("read", "syslog", "-o", "cat").stdout)

    wait_until(lambda: sorted(stored()) == sorted(lines), "lines")
    print(f"ok: {len(lines)} lines")


def first_complaint(rig, client, operation, value=None, **options):
    """Runs a driver that is expected to fail."""
    driver = rig.driver(client, operation, **options)
    if operation == "produce":
        with contextlib.suppress(BrokenPipeError):
            driver.send("k", value=value)
            driver.process.stdin.close()
    # Some clients never complain.
    with contextlib.suppress(AssertionError):
        wait_until(lambda: driver.complaints() or not driver.reader.is_alive(), seconds=20)
    driver.kill()
    if driver.said("ack") or driver.said("record"):
        return "IT WORKS"
    return (driver.complaints() or ["NO ERROR WITHIN 20 S"])[0]


@contextlib.contextmanager
def eavesdropper(port):
    """A proxy for `port`. Yields its address, and the bytes that clients have sent."""
    heard = bytearray()

    def copy(source, sink, kept):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                kept += data
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    def serve():
        with contextlib.suppress(OSError):
            while True:
                client, node = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                for way in ((client, node, heard), (node, client, bytearray())):
                    threading.Thread(target=copy, args=way, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}", heard


def check_login(rig, client, login):
    keys = list(write(rig, client, f"app-{client}", [("k", "gzip")], **login))
    member = rig.driver(client, "consume", topic=f"app-{client}", group=f"app-{client}",
                        **login)
    check_read([member], keys)
    member.finish()

    def writing(topic="app-refused", **options):
        return first_complaint(rig, client, "produce", topic=topic, **options)

    with eavesdropper(rig.nodes[0].port) as (address, heard):
        in_clear = writing(bootstrap=address, user=login["user"], key=login["key"])
    seen = {"SASL_PLAINTEXT": in_clear,
            "wrong key": writing(**login | {"key": "lgn_wrong"}),
            "no login": writing(),
            "no permission to write": writing("other", **login),
            "no permission on the group": first_complaint(
                rig, client, "consume", topic=f"app-{client}", group="other", **login)}
    print(f"{client} writes and reads with a login",
          *(f"  {case}: {message}" for case, message in seen.items()), sep="\n")
    assert "IT WORKS" not in seen.values()
    assert heard and login["key"].encode() not in heard, "it sent its key without encryption"


def logins(rig):
    rig.start_nodes(3)
    rig.add_admin()
    user = rig.add_user("app", "--write", "app-*", "--read", "app-*", "--group", "app-*")
    login = {"user": user.name, "key": user.key, "ca": rig.ca_file()}

    def check(client):
        with rig.case(client):
            check_login(rig, client, login)

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(check, rig.chosen(CLIENTS)))


def messages(rig):
    """Prints what users see of the features that Lignum lacks."""
    rig.start_nodes(1)
    write(rig, "franz-go", "t", [("k", "none")])
    cases = {"transactions": {"operation": "produce", "transaction": "x"},
             "compaction, which must cause no error": {"operation": "compact",
                                                       "topic": "compacted"},
             "2 MiB": {"operation": "produce", "value": "x" * (2 << 20)},
             "2 MiB, the client's limit raised":
                 {"operation": "produce", "value": "x" * (2 << 20), "large": "true"}}
    for name, case in cases.items():
        print(name)
        for client in rig.chosen(MAIN_CLIENTS):
            print(f"  {client}: {first_complaint(rig, client, **{'topic': 't'} | case)}")
