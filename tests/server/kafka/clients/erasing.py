"""Each client reads a topic in which `logctl erase` has replaced records with placeholders."""

import concurrent.futures

from tests.harness import wait_until
from tests.server.kafka.clients.basics import write
from tests.server.kafka.clients.rig import CLIENTS, value_of

TOPIC = "erased"
SECRET = "hunter2"


def write_with_secrets(rig, codecs):
    """The first and last batch of each shard have only secrets, and the others have some."""
    expected = {}
    for part, count, step in (("first", 40, 1), ("middle", 400, 7), ("last", 40, 1)):
        keys = [(f"{SECRET if i % step == 0 else 'kept'}-{part}-{codec}-{i}", codec)
                for codec in codecs for i in range(count)]
        for key, position in write(rig, "franz-go", TOPIC, keys).items():
            expected[position] = ["-", "-", "-"] if SECRET in key else [key, "warn", value_of(key)]
    return expected


def read_with_each_client(rig, expected, phase):
    def check(client):
        with rig.case(f"{client} {phase}"):
            member = rig.driver(client, "consume", topic=TOPIC, group=f"{client}-{phase}")
            wait_until(lambda: len(member.said("record")) >= len(expected), "end of the topic", 120)
            records = member.finish().said("record")
            read = {(int(shard), int(offset)): words for shard, offset, *words in records}
            assert len(records) == len(expected), f"{len(records)} of {len(expected)} records"
            assert read == expected, [each for each in read.items() if each[1] != expected[each[0]]]
            placeholders = sum(words[0] == "-" for words in read.values())
            print(f"ok {client} {phase}: {len(read)} records, {placeholders} of them placeholders")

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(check, rig.chosen(CLIENTS)))


def files_with_secret(node):
    def has_secret(path):
        try:
            return SECRET.encode() in path.read_bytes()
        except (FileNotFoundError, IsADirectoryError):
            return False

    return list(filter(has_secret, node.data.rglob("*")))


def erased(rig):
    rig.start_nodes(3)
    first, _, third = rig.nodes
    # kafkajs has no other codecs.
    expected = write_with_secrets(rig, ["none", "gzip"])
    wait_until(lambda: files_with_secret(third), "replicated records")
    rig.kill(third)
    rig.logctl("erase", TOPIC, "--text", SECRET, "--yes")
    read_with_each_client(rig, expected, "one-node-down")

    third.start()
    rig.wait_until_healthy()
    wait_until(lambda: not any(files_with_secret(node) for node in rig.nodes), "purge", 120)
    rig.logctl("verify", "--cluster")
    rig.kill(first)
    read_with_each_client(rig, expected, "purged")
