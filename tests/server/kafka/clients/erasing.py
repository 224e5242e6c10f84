"""Each client reads a topic in which `logctl erase` has replaced records with placeholders."""

import concurrent.futures

from basics import write
from harness import CLIENTS, Cluster, value_of, wait_for

TOPIC = "erased"
SECRET = "hunter2"


def write_with_secrets(cluster, codecs):
    """The first and last batch of each shard have only secrets, and the others have some."""
    expected = {}
    for part, count, step in (("first", 40, 1), ("middle", 400, 7), ("last", 40, 1)):
        keys = [(f"{SECRET if i % step == 0 else 'kept'}-{part}-{codec}-{i}", codec)
                for codec in codecs for i in range(count)]
        for key, position in write(cluster, "franz-go", TOPIC, keys).items():
            expected[position] = ["-", "-", "-"] if SECRET in key else [key, "warn", value_of(key)]
    return expected


def read_with_each_client(cluster, expected, phase):
    def check(client):
        with cluster.rig.case(f"{client} {phase}"):
            member = cluster.driver(client, "consume", topic=TOPIC, group=f"{client}-{phase}")
            wait_for("end of the topic", lambda: len(member.said("record")) >= len(expected), 120)
            records = member.finish().said("record")
            read = {(int(shard), int(offset)): words for shard, offset, *words in records}
            assert len(records) == len(expected), f"{len(records)} of {len(expected)} records"
            assert read == expected, [each for each in read.items() if each[1] != expected[each[0]]]
            placeholders = sum(words[0] == "-" for words in read.values())
            print(f"ok {client} {phase}: {len(read)} records, {placeholders} of them placeholders")

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(check, cluster.rig.chosen(CLIENTS)))


def files_with_secret(cluster, port):
    def has_secret(path):
        try:
            return SECRET.encode() in path.read_bytes()
        except (FileNotFoundError, IsADirectoryError):
            return False

    return list(filter(has_secret, (cluster.rig.directory / f"data-{port}").rglob("*")))


def erased(rig):
    cluster = Cluster(rig, 3)
    first, _, third = cluster.ports
    # kafkajs has no other codecs.
    expected = write_with_secrets(cluster, ["none", "gzip"])
    wait_for("replicated records", lambda: files_with_secret(cluster, third))
    cluster.kill(third)
    cluster.logctl("erase", TOPIC, "--text", SECRET, "--yes")
    read_with_each_client(cluster, expected, "one-node-down")

    cluster.start(third)
    cluster.wait_until_healthy()
    wait_for("purge", lambda: not any(files_with_secret(cluster, port) for port in cluster.ports), 120)
    cluster.logctl("verify", "--cluster")
    cluster.kill(first)
    read_with_each_client(cluster, expected, "purged")
