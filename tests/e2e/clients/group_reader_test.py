"""Readers that keep their position in a consumer group: `--group`, and `group=` over HTTP.

    LIGNUM_READER_KILLS=50 ./dev test tests/e2e/clients/group_reader_test.py::TestKills
"""

import collections
import concurrent.futures
import itertools
import json
import os
import random
import re
import select
import signal
import subprocess
import threading
import time

import pytest

from tests.harness import JSON, output_of, wait_until
from tests.harness.kafka import connect
from tests.harness.kafka_wire import one_partition, pack, text
from tests.harness.network import open_url

EXIT_USAGE, EXIT_PERMISSION, EXIT_CONFLICT, EXIT_INTERRUPTED = 2, 4, 6, 130


@pytest.fixture(scope="class")
def node(class_cluster):
    return class_cluster.start_node("--groups", "2")


def create(node, stream, *messages, shards=1):
    node.logctl("streams", "create", stream, "--shards", str(shards))
    append(node, stream, *messages)


def append(node, stream, *messages):
    node.logctl("append", stream, stdin="".join(f"{message}\n" for message in messages))


def read(node, group, *words, command="read", **options):
    return node.logctl(command, "--group", group, "-o", "cat", *words, **options).split()


def refused(node, code, message, *words, **options):
    done = node.run_logctl(*words, **options)
    assert (done.returncode, done.stdout) == (code, ""), done.stderr
    assert message in done.stderr


def describe(node, group):
    return node.logctl_json("consumers", "describe", group)[0]


def start_logctl(client, *words, **options):
    """The pipes are unbuffered, for select()."""
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    return client.spawn_logctl(*words, text=False, bufsize=0, **pipes | options)


def follow(node, group, *words):
    return start_logctl(node, "tail", "-f", "--group", group, "-o", "cat", *words)


def next_line(pipe):
    assert select.select([pipe], [], [], 60)[0], "timed out waiting for a line"
    return pipe.readline().decode().rstrip("\n")


def wait_for_commit(node, group):
    wait_until(lambda: describe(node, group).get("lag_records") == 0, "the reader has committed")


def http(node, method, path, body=None, user=None):
    """Returns the status, and the lines of the reply as JSON."""
    user = user or node.cluster.admin
    reply = node.call(path, body, JSON, method=method, key=user and user.key)
    return reply.status, reply.json_lines()


def read_page(node, streams, group, parameters=""):
    """Returns the messages, and the last line, which has the cursor."""
    status, lines = http(node, "GET",
                         f"/v1/streams/{streams}/records?group={group}&cursor=true{parameters}")
    assert status == 200, lines
    return [line["msg"] for line in lines[:-1]], lines[-1]


class TestResuming:
    def test_read_continues_and_has_a_lag(self, node):
        create(node, "app", "a", "b", "c", shards=4)
        first = node.run_logctl("read", "app", "--group", "export", "-n", "2", "-o", "cat")
        assert (first.stdout, first.stderr) == (
            "a\nb\n", "-- consumer group 'export' has no offsets in these streams; "
            "starting with the oldest record --\n")
        group = describe(node, "export")
        assert (group["lag_records"], group["members"], group.get("lag_partial")) == (1, [], None)
        lag = 'consumer_lag_records{consumer_group="export",stream="app"}'
        wait_until(lambda: node.metrics().get(lag) == 1, "the lag is exported")
        second = node.run_logctl("read", "app", "--group", "export", "-o", "cat")
        assert (second.stdout, second.stderr) == ("c\n", "")
        assert read(node, "export", "app", "--from", "start") == []
        node.logctl("consumers", "seek", "export", "app", "--from", "start")
        assert read(node, "export", "app", command="tail") == ["a", "b", "c"]

    def test_start_is_committed_before_the_first_record_is_written(self, node):
        create(node, "full", *range(20))
        with open("/dev/full", "wb") as full:
            assert start_logctl(node, "tail", "full", "--group", "f", stdout=full).wait(60) == 7
        append(node, "full", *range(20, 40))
        assert read(node, "f", "full", command="tail") == [str(number) for number in range(10, 40)]

    def test_position_never_passes_a_record_that_was_not_written(self, node):
        create(node, "closed", "old")
        tail = follow(node, "c", "closed")
        assert next_line(tail.stdout) == "old"
        wait_for_commit(node, "c")
        tail.stdout.close()
        append(node, "closed", "new")
        tail.wait(60)
        assert read(node, "c", "closed") == ["new"]

    def test_position_passes_records_that_do_not_match(self, node):
        create(node, "mixed", "ok", "panic-1", "ok")
        assert read(node, "p", "mixed", "-g", "panic") == ["panic-1"]
        append(node, "mixed", "panic-2", "ok")
        rows = node.logctl_json("read", "mixed", "--group", "p",
                                '| extract "panic-<n>" | where n>0 | fields n')
        assert [str(row["n"]) for row in rows] == ["2"]
        assert describe(node, "p")["lag_records"] == 0

    def test_shards_without_an_offset_begin_at_their_start(self, node):
        create(node, "parts", shards=2)
        for shard in 0, 1:
            node.logctl("append", f"parts/{shard}", "--expect-offset", "0",
                        stdin=f"{shard}a\n{shard}b\n")
        assert read(node, "s", "parts/0", "--to", "1") == ["0a"]
        assert read(node, "s", "parts", "-n", "0", command="tail") == ["0b", "1a", "1b"]

    def test_pattern_survives_new_and_deleted_streams(self, node):
        create(node, "svc-a", "a1")
        tail = follow(node, "all", "svc-*")
        assert next_line(tail.stdout) == "a1"
        create(node, "svc-b", "b1")
        assert next_line(tail.stdout) == "b1"
        node.logctl("streams", "delete", "--yes", "svc-a")
        append(node, "svc-b", "b2")
        assert next_line(tail.stdout) == "b2"
        tail.send_signal(signal.SIGTERM)
        assert tail.wait(60) == EXIT_INTERRUPTED
        create(node, "svc-a", "a2", "a3")
        assert read(node, "all", "svc-*", "-n", "0", command="tail") == ["a2", "a3"]

    def test_recreated_stream_is_read_from_its_first_record(self, node):
        create(node, "again", "old")
        assert read(node, "again", "again") == ["old"]
        node.logctl("streams", "delete", "--yes", "again")
        create(node, "again", "a", "b")
        for streams in "again", "agai*":
            assert read_page(node, streams, "again", "&last=0")[0] == ["a", "b"]
        done = node.run_logctl("-q", "tail", "again", "--group", "again", "-n", "0", "-o", "cat")
        assert done.stdout == "a\nb\n"
        assert "new or recreated" in done.stderr

    def test_name_can_be_reused_on_an_older_trimmed_stream(self, node):
        create(node, "used", "a")
        create(node, "older", "expired", "b", "c")
        node.logctl("streams", "trim", "older/0", "--before", "1", "--yes")
        assert read(node, "reused", "used") == ["a"]
        assert read(node, "reused", "older", "-n", "1", command="tail") == ["b", "c"]

    def test_records_trimmed_from_a_new_stream_or_shard_are_a_gap(self, node):
        create(node, "late-a", "a")
        stores = ["--group", "late"], ["--cursor-file", node.cluster.directory / "late"]
        for store in stores:
            node.logctl("read", "late-*", *store)
        for shard, *change in [("late-b/0", "create", "late-b"), ("late-a/1", "set", "late-a")]:
            node.logctl("streams", *change, "--shards", "2")
            node.logctl("append", shard, "--expect-offset", "0", stdin="lost\nkept\n")
            node.logctl("streams", "trim", shard, "--before", "1", "--yes")
            for store in stores:
                refused(node, EXIT_CONFLICT, "--skip-gaps", "read", "late-*", *store)
                done = node.run_logctl("-q", "read", "late-*", *store, "--skip-gaps", "-o", "cat")
                assert done.stdout == "kept\n"
                assert f"of {shard} are gone" in done.stderr

    def test_pattern_reports_a_stream_that_it_has_lost(self, node):
        for name in "lost-a", "lost-b", "lost-c":
            create(node, name)
        cursor = node.cluster.directory / "lost"
        node.logctl("read", "lost-*", "--cursor-file", cursor)
        node.logctl("streams", "delete", "--yes", "lost-a")
        query = {"follow": "true", "after": cursor.read_text().strip()}
        with open_url(f"{node.url}/v1/streams/lost-*/records", query=query) as reply:
            assert "1 of the cursor's streams" in json.loads(reply.readline())["warning"]["message"]
            node.logctl("streams", "delete", "--yes", "lost-b")
            assert "lost-b was deleted" in json.loads(reply.readline())["warning"]["message"]
        done = node.run_logctl("-q", "read", "lost-*", "--cursor-file", cursor)
        assert "2 of the cursor's streams" in done.stderr

    def test_start_is_stored_in_a_file_and_while_records_are_held_back(self, node):
        create(node, "held", "a")
        readers = ["--cursor-file", "held"], ["--group", "held", "--since", "1h"]
        with open("/dev/full", "wb") as full:
            for flags in readers:
                assert start_logctl(node, "tail", "held", "-n", "1", *flags,
                                    stdout=full).wait(60) == 7
        append(node, "held", "b")
        for flags in readers:
            assert node.logctl("tail", "held", "-n", "1", "-o", "cat", *flags) == "a\nb\n"

    def test_seek_stops_a_running_reader(self, node):
        create(node, "moved", "one", "two")
        tail = follow(node, "m", "moved")
        assert next_line(tail.stdout) == "one"
        wait_for_commit(node, "m")
        node.logctl("consumers", "seek", "m", "moved/0", "--from", "1")
        append(node, "moved", "three")
        assert tail.wait(60) == EXIT_CONFLICT
        assert b"has moved the offset in moved/0 from 2 to 1" in tail.stderr.read()
        assert read(node, "m", "moved") == ["two", "three"]

    def test_trimmed_records_are_reported(self, node):
        create(node, "short", "a", "b", "c")
        assert read(node, "t", "short", "-n", "1") == ["a"]
        node.logctl("streams", "trim", "short/0", "--before", "2", "--yes")
        refused(node, EXIT_CONFLICT, "--skip-gaps", "read", "short", "--group", "t")
        assert read(node, "t", "short", "--skip-gaps") == ["c"]

    def test_position_from_another_history_is_refused(self, node):
        create(node, "forked", "a", "b")
        _, last = read_page(node, "forked", "h", "&limit=1")
        http(node, "POST", "/v1/consumers/h/commit",
             {"cursor": re.sub(r"@\d+", "@5", last["cursor"])})
        refused(node, EXIT_CONFLICT, "logctl consumers seek", "read", "forked", "--group", "h")

    def test_flags_that_would_skip_records_are_refused(self, node):
        for message, *words in [("use only one", "--cursor-file", "c"), ("has no cursor", "-r"),
                                ("has no cursor", "--order", "event-time"),
                                ("has no cursor", "| top host"),
                                ("add --range-by append-time", "--until", "1h"),
                                ("add --range-by append-time", "--to", "1h")]:
            refused(node, EXIT_USAGE, message, "read", "app", "--group", "g", *words)
        refused(node, EXIT_USAGE, "needs a name", "read", "app", "--group", "")
        for parameters in "g&reverse=true", "g&order=event-time", "g&until=1h", "":
            assert http(node, "GET", f"/v1/streams/app/records?group={parameters}")[0] == 400

    def test_http_reads_from_the_group_and_commits_only_on_request(self, node):
        create(node, "web", "a", "b", "c", "d")
        assert read(node, "w", "web", "-n", "1") == ["a"]
        for streams in "web", "we*":
            messages, last = read_page(node, streams, "w", "&limit=1&last=0")
            assert messages == ["b"]
        assert read_page(node, "web", "w", f"&after={last['cursor']}")[0] == ["c", "d"]
        assert http(node, "POST", "/v1/consumers/w/commit", last) == (200, [{"shard_count": 1}])
        for status, body in [(400, {"cursor": "x"}), (400, {"cursor": "t1:5"}),
                             (400, last | {"more": 1}),
                             (400, {"cursor": f"v2:1:0={2**63}"}), (404, {"cursor": "v2:999:0=1"}),
                             (413, {"cursor": "v2:1:" + "0=0," * 500_000})]:
            assert http(node, "POST", "/v1/consumers/w/commit", body)[0] == status, str(body)[:50]
        assert read(node, "w", "web") == ["c", "d"]
        assert read_page(node, "web", "unused", "&last=1")[0] == ["d"]
        assert http(node, "GET", "/v1/consumers/unused")[0] == 404

    def test_restored_cluster_continues_at_the_offsets_of_the_backup(self, node, cluster):
        create(node, "kept", "a", "b")
        assert read(node, "r", "kept", "-n", "1") == ["a"]
        backups = cluster.directory / "backups"
        backups.mkdir()
        node.logctl("backups", "create", backups)
        append(node, "kept", "lost")
        assert read(node, "r", "kept") == ["b", "lost"]
        copy = cluster.add_node("--groups", "2")
        output_of(cluster.run(copy.program, "restore", backups, "--data", copy.data))
        copy.start()
        copy.logctl("append", "kept", stdin="new\n", login=[])
        assert copy.logctl("read", "kept", "--group", "r", "-o", "cat", login=[]) == "b\nnew\n"


class TestManyStreams:
    def test_thousand_streams(self, node):
        names = [f"s-{number}" for number in range(1000)]

        def fill(name):
            assert http(node, "PUT", f"/v1/streams/{name}")[0] < 300
            node.call(f"/v1/streams/{name}/records", name).ok()
        with concurrent.futures.ThreadPoolExecutor(32) as pool:
            list(pool.map(fill, names))
        seen = read(node, "wide", "s-*", "-n", "300")
        messages, last = read_page(node, "s-*", "wide", "&limit=300")
        assert http(node, "POST", "/v1/consumers/wide/commit", last) == \
            (200, [{"shard_count": 4000}])
        assert describe(node, "wide")["lag_records"] == 400
        tail = follow(node, "wide", "s-*")
        seen += messages + [next_line(tail.stdout) for _ in range(400)]
        assert sorted(seen) == sorted(names)
        append(node, "s-7", "late")
        assert next_line(tail.stdout) == "late"
        wait_for_commit(node, "wide")


class TestPermissions:
    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def users(cls, node):
        node.add_admin()
        return [node.add_user("both", "--read", "app", "--group", "g*"),
                node.add_user("reader", "--read", "app"), node.add_user("grouper", "--group", "g*")]

    def test_needs_the_group_and_the_stream(self, node, users):
        both, reader, grouper = users
        create(node, "app", "a", "b")
        _, last = read_page(node, "app", "g1")
        for user, missing in (reader, "--group"), (grouper, "--read"):
            refused(node, EXIT_PERMISSION, missing, "read", "app", "--group", "g1", login=user)
            assert http(node, "GET", "/v1/streams/app/records?group=g1", user=user)[0] == 403
            assert http(node, "POST", "/v1/consumers/g1/commit", last, user=user)[0] == 403
        assert read(node, "g1", "app", login=both) == ["a", "b"]
        assert http(node, "POST", "/v1/consumers/g1/commit", last, user=both)[0] == 200

    def test_only_the_first_commit_of_a_reader_is_audited(self, node):
        create(node, "busy", "0")
        tail = follow(node, "quiet", "busy")
        assert next_line(tail.stdout) == "0"
        for number in range(3):
            append(node, "busy", number)
            wait_for_commit(node, "quiet")
        http(node, "POST", "/v1/consumers/last/commit", read_page(node, "busy", "last")[1])

        def events(name):
            return [(event["fields"]["action"], event["fields"]["user"],
                     event["fields"]["protocol"])
                    for event in node.logctl_json("audit", f"name={name}")]
        wait_until(lambda: events("last"), "the events are stored")
        assert events("last") == [("commit offsets", "ada", "http")]
        assert events("quiet") == [("commit offsets", "__token", "native")]
        assert node.log().count("name=quiet") == 1
        # The audit log itself can be exported in this way.
        first = node.logctl_json("read", "__audit", "--group", "siem", "-n", "1")
        second = node.logctl_json("read", "__audit", "--group", "siem", "-n", "1")
        assert [first[0]["offset"], second[0]["offset"]] == [0, 1]


def kcat(node, group, stream, *flags):
    return ["kcat", "-b", node.endpoint, "-G", group, "-X", "auto.offset.reset=error", "-q", "-u",
            *flags, stream]


@pytest.mark.needs("kcat")
class TestKafkaClients:
    def test_kafka_consumer_and_logctl_take_turns(self, node):
        create(node, "orders", "a", "b", "c", shards=3)
        assert read(node, "turns", "orders", "-n", "1") == ["a"]
        assert output_of(node.cluster.run(*kcat(node, "turns", "orders", "-e"))) == "b\nc\n"
        append(node, "orders", "d")
        assert read(node, "turns", "orders") == ["d"]

    def test_commits_are_refused_while_the_group_has_members(self, node, cluster):
        create(node, "shared", "a")
        tail = follow(node, "busy", "shared")
        assert next_line(tail.stdout) == "a"
        wait_for_commit(node, "busy")
        cluster.spawn(*kcat(node, "busy", "shared"), log="kcat.log")
        wait_until(lambda: describe(node, "busy")["members"], "kcat has joined")
        append(node, "shared", "b")
        assert tail.wait(60) == EXIT_CONFLICT
        refused(node, EXIT_CONFLICT, "has members", "read", "shared", "--group", "busy")
        assert http(node, "POST", "/v1/consumers/busy/commit",
                    read_page(node, "shared", "busy")[1])[0] == 409

    def test_metadata_that_a_client_copied_to_another_offset_is_ignored(self, node):
        create(node, "copied", "a")
        append(node, "copied", "b")
        append(node, "copied", "c")
        assert read(node, "copy", "copied", "-n", "1") == ["a"]
        kafka = connect(node)
        fetched = kafka.ask(9, 1, text("copy") + one_partition("copied", 0))
        fetched.skip_to_partitions()
        assert fetched.take("iq") == (0, 1)
        metadata = fetched.text()
        assert re.search(r"^v2:\d+:0=1@\d+$", metadata)
        commit = text("copy") + pack("i", -1) + text("") + pack("q", -1)
        commit += one_partition("copied", 0) + pack("q", 2) + text(metadata)
        assert kafka.ask(8, 2, commit).getvalue().endswith(b"\0\0")
        assert read(node, "copy", "copied") == ["c"]


def write(writer, stop):
    for number in itertools.count(step=30):
        writer.stdin.write("".join(f"{each} {'x' * 400}\n"
                                   for each in range(number, number + 30)).encode())
        if stop.wait(0.25):
            return writer.stdin.close()


def start_writers(cluster, stop):
    """Each writer appends to the shard of its key."""
    writers = [start_logctl(cluster, "append", "app", "--key", key, "--timeout", "10s",
                            stdin=subprocess.PIPE)
               for key in "abcd"]
    for writer in writers:
        threading.Thread(target=write, args=(writer, stop), daemon=True).start()
    return writers


def committed(cluster):
    """Returns the offsets by shard, or {} while their coordinator is being replaced."""
    output = cluster.run_logctl("consumers", "describe", "alerts", "-o", "json").stdout
    shards = json.loads(output)["shards"] if output else []
    return {shard["shard"]: shard["committed_offset"] for shard in shards}


def collect(output, written):
    """Checks that each shard continues without a hole. A line that was cut does not count.

    `written` has the next offset of each shard, and is advanced. Returns how many are repeats.
    """
    last, repeated = {}, 0
    for line in output.split(b"\n")[:-1]:
        shard, offset = map(int, line.split()[:2])
        assert offset == last.get(shard, offset - 1) + 1
        assert offset <= written[shard], f"records of shard {shard} were skipped"
        last[shard] = offset
        repeated += offset < written[shard]
        written[shard] = max(written[shard], offset + 1)
    return repeated


def run_and_kill(cluster, written, rng, mode, node_to_kill):
    """Returns the output of the reader."""
    tail = start_logctl(rng.choice(cluster.nodes), "tail", "-f", "app", "--group", "alerts",
                        "--format", "%p %o %s%n")
    output = b""
    if mode != "starting" or node_to_kill:
        assert select.select([tail.stdout], [], [], 60)[0], "timed out waiting for a record"
    if node_to_kill:
        node_to_kill.kill()

    def read_for(seconds):
        nonlocal output
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0 and tail.poll() is None:
            if select.select([] if mode == "blocked" else [tail.stdout], [], [], left)[0]:
                output += tail.stdout.read(1 << 16)

    def has_committed():
        if tail.poll() is not None or sum(committed(cluster).values()) > written.total():
            return True
        read_for(1)
        return False

    def failure():
        tail.kill()
        return f"a commit after {written}: {tail.communicate()[1]}"
    if mode == "committed":
        # A reader that never commits would also miss nothing.
        wait_until(has_committed, failure)
    read_for(rng.uniform(0, 0.1 if mode in ("starting", "committed") else 5 if node_to_kill
                         else 2.5))
    tail.kill()
    rest, errors = tail.communicate()
    assert tail.returncode == -signal.SIGKILL, errors
    return output + rest


class TestKills:
    """Three nodes under load. The reader is killed repeatedly, and every third time a node too."""

    def test_killed_reader_misses_no_record(self, cluster):
        seed = int(os.environ.get("LIGNUM_SEED", 1))
        kills = int(os.environ.get("LIGNUM_READER_KILLS", "6"))
        print(f"LIGNUM_SEED={seed}")
        rng = random.Random(seed)
        node = cluster.start(3, "--groups", "3")[0]
        create(node, "app", shards=4)
        assert read(node, "alerts", "app", command="tail") == []
        written, repeated, positions = collections.Counter(), 0, set()
        stop = threading.Event()
        writers = start_writers(cluster, stop)
        cluster.callback(stop.set)
        for kill in range(kills):
            dead = cluster.nodes[kill // 3 % 3] if kill % 3 == 1 else None
            # The kill comes during the start, while output is blocked or flows, or after a commit.
            mode = "committed" if kill % 5 == 4 else rng.choice(
                ["starting", "blocked", "flowing", "flowing"])
            repeated += collect(run_and_kill(cluster, written, rng, mode, dead), written)
            if dead:
                dead.start()
                cluster.wait_until_replicated()
            offsets = wait_until(lambda: committed(cluster), "the offsets are readable")
            for shard, offset in offsets.items():
                assert offset <= written[shard], f"the commit in shard {shard} is ahead"
            positions.add(sum(offsets.values()))
        stop.set()
        assert [writer.wait(120) for writer in writers] == [0] * len(writers)
        rest = node.logctl("read", "app", "--group", "alerts", "--format", "%p %o %s%n", text=False)
        repeated += collect(rest, written)
        ends = {shard["shard"]: shard["end_offset"] for shard in describe(node, "alerts")["shards"]}
        assert {shard: written[shard] for shard in ends} == ends
        assert committed(cluster) == ends
        print(f"{kills} kills of the reader, {(kills + 1) // 3} of a node, {len(positions)} "
              f"distinct positions: {sum(ends.values())} records, none missing, "
              f"{repeated} repeated")


class TestOutage:
    def test_following_reader_commits_when_the_cluster_returns(self, node):
        create(node, "app", *(f"{number} {'x' * 1000}" for number in range(1000)))
        tail = start_logctl(node, "tail", "-f", "-n", "all", "app", "--group", "g", "-o", "cat",
                            "--timeout", "3s")
        assert "has no offsets" in next_line(tail.stderr)
        # The reader has fetched records, and is blocked by the pipe before it can commit them.
        assert select.select([tail.stdout], [], [], 60)[0]
        node.kill()
        threading.Thread(target=tail.stdout.readall, daemon=True).start()
        while "retrying" not in (line := next_line(tail.stderr)):
            assert "waiting" in line
        node.start()
        wait_for_commit(node, "g")
        assert tail.poll() is None
