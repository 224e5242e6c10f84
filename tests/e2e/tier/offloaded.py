"""A node whose stream "app" is in an encrypted tier in S3."""

import json

from tests.harness import output_of, run, wait_until
from tests.harness.kafka import connect

RECORDS = 3000
QUESTIONS = ["read app/0 -o json", "read app/1 --from 700 -n 20 -o json",
             "read app/1 -r -n 20 -o json", "read app/0 --from 1h -n 3 -o json",
             "read app trace=t1234 -o json", "count app --by level", "count app -g request.12"]


def start_node(cluster, url):
    key = output_of(run(cluster.programs / "logctl", "backups", "create-key"))
    return cluster.start_node("--groups", "2", "--backup-url", url, "--backup-interval", "2s",
                              "--backup-key-file", cluster.write_secret("key", key))


def shards(node, stream):
    return node.logctl_json("streams", "describe", stream)[0]["shards"]


def wait_until_offloaded(node, stream):
    wait_until(lambda: all(shard["tier"]["offloaded_records"] == shard["end_offset"]
                           for shard in shards(node, stream)), f"{stream} is offloaded")


def fetch(node):
    kafka = connect(node)
    with kafka.file:
        return kafka.fetch("app", 0)


def answers(node):
    # A fetch is empty until its download has finished.
    fetched = wait_until(lambda: fetch(node), "Kafka returns records")
    return [fetched[0], node.call("/v1/streams/app/counts?by=level").ok().text,
            *(node.logctl(*question.split()) for question in QUESTIONS)]


def empty_cache(node):
    node.stop()
    node.start()
    shards(node, "app")


def offload(node, proxy):
    """Fills the stream and offloads it. Returns the answers that came from the disk."""
    node.logctl("streams", "create", "app", "--shards", "2")
    for shard in 0, 1:
        records = ({"level": "info" if n % 7 else "error", "msg": f"request {n}", "trace": f"t{n}"}
                   for n in range(shard, RECORDS, 2))
        node.logctl("append", f"app/{shard}", "--expect-offset", "0",
                    stdin="".join(json.dumps(record) + "\n" for record in records))
    expected = answers(node)
    with proxy.failing("cut", share=0.05):
        node.logctl("streams", "set", "app", "--local-retention", "0s")
        wait_until_offloaded(node, "app")
    return expected
