"""Runs Lignum, VictoriaLogs and ClickHouse for search_bench.py and disk_bench.py.

Each has load(), cpu_seconds(), stop(), and ask(), which answers a Question with a list of numbers.
"""

import collections
import datetime
import http.client
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import time
import urllib.parse

from tests.bench.append_rig import DEFAULT_MEMORY, memory_mib, process_seconds
from tests.harness import free_port, wait_until
from tests.harness.network import status_of

# Stands for the half hour after which a node compresses its newest records.
SEAL_SECONDS = 15


def bytes_in(directory):
    """Leaves out the 16 MiB that a Lignum node reserves for when its disk is full."""
    return sum(file.stat().st_size for file in pathlib.Path(directory).rglob("*")
               if file.is_file() and file.name != "reserve")


def batches_of(path, streams):
    """Yields a stream and some of its lines: 2,000 in all, or about 100 per stream, at a time."""
    with open(path) as lines:
        while chunk := list(itertools.islice(lines, max(2000, 100 * streams))):
            batches = collections.defaultdict(list)
            for line in chunk:
                batches[line.partition('"app":"')[2].partition('"')[0]].append(line.rstrip())
            yield from batches.items()


def loki_push(stream, lines):
    def nanos(line):
        moment = datetime.datetime.fromisoformat(line.split('"', 4)[3])
        return f"{round(1000 * moment.timestamp())}000000"
    return json.dumps({"streams": [{"stream": {"service_name": stream},
                                    "values": [[nanos(line), line] for line in lines]}]})


def numbers_in(reply, question):
    """Returns the compared column of each JSON line."""
    if not question.column:
        return [len(reply.splitlines())]
    rows = [row for row in map(json.loads, reply.splitlines()) if "others" not in row]
    return [float(next(cells[name] for name in (question.column, "records", "count", "hits")
                       if name in cells))
            for cells in (row.get("fields", row) for row in rows)]


class Server:
    def __init__(self, name, cluster):
        self.name, self.cluster, self.port = name, cluster, free_port()
        self.directory = str(cluster.directory / name)
        self.is_loaded = os.path.exists(self.directory)

    def wait_for(self, path):
        def is_ready():
            assert self.process.poll() is None, f"{self.name} has exited"
            return status_of(f"http://127.0.0.1:{self.port}{path}") == 200
        wait_until(is_ready, f"{self.name} is ready", 1800)

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def forget_searches(self):
        """Drops the caches, and the indexes that Lignum extends for ten minutes after a search."""
        self.stop()
        self.start()
        # The work that follows a start must not count as that of the search.
        time.sleep(1)

    def connect(self):
        return http.client.HTTPConnection("127.0.0.1", self.port)

    def exchange(self, connection, *request):
        connection.request(*request)
        reply = connection.getresponse()
        body = reply.read().decode()
        if reply.status >= 300:
            raise OSError(f"{self.name}: {request[1]}: {reply.status} {body}")
        return body

    def get(self, path, **parameters):
        return self.exchange(self.connect(), "GET", f"{path}?{urllib.parse.urlencode(parameters)}")

    def load(self, path, options):
        connection, due = self.connect(), time.monotonic()
        for stream, lines in batches_of(path, options.streams):
            route, body, kind = ((self.LOKI, loki_push(stream, lines), "json") if options.as_lines
                                 else (self.JSON.format(stream), "\n".join(lines), "x-ndjson"))
            self.exchange(connection, "POST", route, body.encode(),
                          {"Content-Type": f"application/{kind}"})
            due += len(body) / 1e6 / options.rate
            time.sleep(max(0, due - time.monotonic()))
        self.wait_until_compressed()

    def cpu_seconds(self):
        return process_seconds(self.process)

    def peak_memory(self):
        return memory_mib(self.process, "VmHWM")


class Lignum(Server):
    JSON = "/v1/streams/{}/records"
    LOKI = "/loki/api/v1/push"

    def __init__(self, name, cluster, programs, seals=True):
        super().__init__(name, cluster)
        self.programs = programs
        self.node = cluster.add_node(
            "--data", self.directory, "--seal-after", f"{SEAL_SECONDS}s" if seals else "1d",
            join=False, http_port=self.port, programs=programs, env=DEFAULT_MEMORY)
        self.start()

    def start(self):
        self.process = self.node.spawn().process
        self.wait_for("/readyz")

    def groups(self):
        return self.node.logctl_json("stat", login=[], programs=self.programs)[0]["groups"]

    def wait_until_compressed(self):
        time.sleep(SEAL_SECONDS + 4)
        # More frequent requests would add to the CPU time that is measured.
        while any(group.get("waiting_segments") for group in self.groups()):
            time.sleep(2)

    def ask(self, question):
        route, parameters = question.lignum
        if route != "logql":
            return numbers_in(self.get(f"/v1/streams/app*/{route}", **parameters), question)
        series = json.loads(self.get("/loki/api/v1/query_range", **parameters))["data"]["result"]
        if not question.column:
            return [sum(len(one["values"]) for one in series)]
        return [float(value) for one in series for _, value in one["values"]]


class VictoriaLogs(Server):
    JSON = "/insert/jsonline?_stream_fields=app&_msg_field=msg&_time_field=time"
    LOKI = "/insert/loki/api/v1/push?_msg_field=msg"

    def __init__(self, cluster, binary):
        super().__init__("VictoriaLogs", cluster)
        self.binary = os.path.abspath(shutil.which(binary) or binary)
        self.start()

    def start(self):
        self.process = self.cluster.spawn(
            self.binary, f"-storageDataPath={self.directory}", "-retentionPeriod=10y",
            f"-httpListenAddr=127.0.0.1:{self.port}", stderr=subprocess.DEVNULL)
        self.wait_for("/health")

    def wait_until_compressed(self):
        self.exchange(self.connect(), "POST", "/internal/force_flush")
        # Nothing tells when the flushed parts have been merged and written.
        time.sleep(6)

    def merge(self):
        """Gives searches the best layout. It is optional, so it does not count as ingesting."""
        self.exchange(self.connect(), "POST", "/internal/force_merge")
        # The merge begins in the background.
        time.sleep(1)
        wait_until(lambda: "vl_active_force_merges 0" in self.get("/metrics"), seconds=3600)

    def ask(self, question):
        return numbers_in(self.get("/select/logsql/query", query=question.logsql), question)


class ClickHouse(Server):
    """Runs in this process. It has the advantage of a typed column for each member, and of no HTTP.

    It also loads all records with one statement. However, its table has no skipping index, so it
    scans a whole column for a rare word or ID.
    """

    FEW_VALUES = {"level", "app", "service", "host", "pod", "region", "version", "thread", "method",
                  "path", "user_agent", "tenant"}

    def __init__(self, cluster):
        from chdb import session
        super().__init__("ClickHouse", cluster)
        self.session, self.spent = session.Session(self.directory), 0

    def stop(self):
        self.session.close()

    def forget_searches(self):
        pass

    def run(self, sql):
        before = time.process_time()
        reply = self.session.query(sql, "JSONEachRow")
        self.spent += time.process_time() - before
        return reply.bytes().decode()

    def type_of(self, name, value):
        if isinstance(value, dict):
            members = (f"{key} {self.type_of(key, inner)}" for key, inner in value.items())
            return f"Tuple({', '.join(members)})"
        if name in self.FEW_VALUES:
            return "LowCardinality(String)"
        return {int: "UInt32", float: "Float64", str: "String"}[type(value)]

    def load(self, path, _):
        with open(path) as lines:
            types = {name: self.type_of(name, value) for line in itertools.islice(lines, 5000)
                     for name, value in json.loads(line).items()} | {"time": "DateTime64(3, 'UTC')"}
        columns = ", ".join(f"{name} {kind} CODEC(ZSTD)" for name, kind in types.items())
        self.run("CREATE DATABASE bench")
        self.run(f"CREATE TABLE bench.logs ({columns}) ENGINE = MergeTree ORDER BY (app, time)")
        self.run(f"INSERT INTO bench.logs SELECT * FROM file('{path}', JSONEachRow) "
                 "SETTINGS date_time_input_format = 'best_effort'")

    def ask(self, question):
        # That cache would remember which rows matched in the previous round.
        return numbers_in(self.run(
            f"FROM bench.logs {question.sql} SETTINGS use_query_condition_cache = 0"), question)

    def cpu_seconds(self):
        return self.spent

    def peak_memory(self):
        return float("nan")
