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
import socket
import subprocess
import sys
import time
import urllib.parse

# Stands for the half hour after which a node compresses its newest records.
SEAL_SECONDS = 15


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def bytes_in(directory):
    """Leaves out the 16 MiB that a Lignum node reserves for when its disk is full."""
    return sum(file.stat().st_size for file in pathlib.Path(directory).rglob("*")
               if file.is_file() and file.name != "reserve")


def batches_of(path, streams):
    """Yields a stream and some of its lines: 2,000 in all, or about 100 for each stream, at a time."""
    with open(path) as lines:
        while chunk := list(itertools.islice(lines, max(2000, 100 * streams))):
            batches = collections.defaultdict(list)
            for line in chunk:
                batches[line.partition('"app":"')[2].partition('"')[0]].append(line.rstrip())
            yield from batches.items()


def loki_push(stream, lines):
    def nanos(line):
        return f"""{round(1000 * datetime.datetime.fromisoformat(line.split('"', 4)[3]).timestamp())}000000"""
    return json.dumps({"streams": [{"stream": {"service_name": stream},
                                    "values": [[nanos(line), line] for line in lines]}]})


def numbers_in(reply, question):
    """Returns the compared column of each JSON line."""
    if not question.column:
        return [len(reply.splitlines())]
    rows = [row for row in map(json.loads, reply.splitlines()) if "others" not in row]
    return [float(next(cells[name] for name in (question.column, "records", "count", "hits") if name in cells))
            for cells in (row.get("fields", row) for row in rows)]


class Server:
    def __init__(self, name, directory):
        self.name, self.directory, self.port = name, os.path.join(directory, name), free_port()
        self.is_loaded = os.path.exists(self.directory)

    def start(self, command, ready):
        self.started_with = command, ready
        self.process = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        while self.process.poll() is None:
            try:
                return self.get(ready)
            except OSError:
                time.sleep(0.05)
        sys.exit(f"{command[0]} has exited")

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def forget_searches(self):
        """Drops the caches, and the in-memory indexes that Lignum stops extending ten minutes after a search."""
        self.stop()
        self.start(*self.started_with)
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
            route, body, kind = ((self.LOKI, loki_push(stream, lines), "json") if options.as_lines else
                                 (self.JSON.format(stream), "\n".join(lines), "x-ndjson"))
            self.exchange(connection, "POST", route, body.encode(), {"Content-Type": f"application/{kind}"})
            due += len(body) / 1e6 / options.rate
            time.sleep(max(0, due - time.monotonic()))
        self.wait_until_compressed()

    def cpu_seconds(self):
        # The clock that clock_getcpuclockid() returns on Linux. It includes threads that have ended.
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def peak_memory(self):
        with open(f"/proc/{self.process.pid}/status") as status:
            return next(int(line.split()[1]) >> 10 for line in status if line.startswith("VmHWM"))


class Lignum(Server):
    JSON = "/v1/streams/{}/records"
    LOKI = "/loki/api/v1/push"

    def __init__(self, name, directory, binaries, seals=True):
        super().__init__(name, directory)
        endpoint = f"127.0.0.1:{free_port()}"
        self.logctl = [f"{binaries}/logctl", "--endpoints", endpoint]
        self.start([f"{binaries}/logd", "--data", self.directory, "--listen", endpoint, "--http",
                    f"127.0.0.1:{self.port}", "--seal-after", f"{SEAL_SECONDS}s" if seals else "1d"], "/readyz")

    def groups(self):
        return json.loads(subprocess.check_output(self.logctl + ["stat", "-o", "json"]))["groups"]

    def wait_until_compressed(self):
        time.sleep(SEAL_SECONDS + 4)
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

    def __init__(self, directory, binary):
        super().__init__("VictoriaLogs", directory)
        self.start([binary, f"-storageDataPath={self.directory}", "-retentionPeriod=10y",
                    f"-httpListenAddr=127.0.0.1:{self.port}"], "/health")

    def wait_until_compressed(self):
        self.get("/internal/force_flush")
        time.sleep(6)

    def merge(self):
        """Gives searches the best layout. It does not count as ingesting, because it is optional."""
        self.get("/internal/force_merge")
        time.sleep(1)
        while "vl_active_force_merges 0" not in self.get("/metrics"):
            time.sleep(1)

    def ask(self, question):
        return numbers_in(self.get("/select/logsql/query", query=question.logsql), question)


class ClickHouse(Server):
    """Runs in this process. It has the advantage of a typed column for each member, and of no HTTP.

    It also loads all records with one statement. However, its table has no skipping index, so it scans a whole
    column for a rare word or ID.
    """

    FEW_VALUES = {"level", "app", "service", "host", "pod", "region", "version", "thread", "method", "path",
                  "user_agent", "tenant"}

    def __init__(self, directory):
        from chdb import session
        super().__init__("ClickHouse", directory)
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
            return f"Tuple({', '.join(f'{key} {self.type_of(key, inner)}' for key, inner in value.items())})"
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
        return numbers_in(self.run(f"FROM bench.logs {question.sql} SETTINGS use_query_condition_cache = 0"), question)

    def cpu_seconds(self):
        return self.spent

    def peak_memory(self):
        return float("nan")
