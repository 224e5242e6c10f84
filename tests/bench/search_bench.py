#!/usr/bin/env python3
"""Compares one node with VictoriaLogs: search latency, count latency and disk usage.

    tests/bench/search_bench.py build/release/bin --victoria-logs ~/go/bin/victoria-logs

Both ingest the same JSON lines and are queried alternately over HTTP. Their results must agree.
Times are medians. As root, searches also run with an empty page cache. See
docs/design/0037-columns.md for results.
"""

import argparse
import contextlib
import itertools
import json
import os
import pathlib
import random
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

SERVICES = ["checkout", "cart", "search", "auth", "payment", "catalog", "shipping", "mail"]
PATHS = [f"/api/v1/{thing}{action}" for thing in ["cart", "orders", "users", "items", "search", "pay"]
         for action in ["", "/list", "/add", "/status"]]
AGENTS = ["Mozilla/5.0 (X11; Linux x86_64) Firefox/128.0", "curl/8.5.0", "okhttp/4.12.0",
          "Mozilla/5.0 (iPhone; CPU iPhone OS 17_5) Safari/604.1"]
MESSAGES = ["request completed", "cache miss, loading from database", "calling upstream service",
            "request received", "query finished", "response written"]
DAY = 86400
# Stands for the half hour after which a node compresses its newest records.
SEAL_SECONDS = 15


def rfc3339(moment):
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(moment)) + f".{int(moment * 1000) % 1000:03}Z"


def write_service_log(path, records):
    """Writes one day of logs from 40 hosts, with ten records per trace."""
    draw = random.Random(1)
    begin = time.time() - DAY
    traces = []
    with open(path, "w") as out:
        for number in range(records):
            if len(traces) < 20:
                traces.append([10, f"{draw.getrandbits(128):032x}", draw.randrange(10**6),
                               draw.choice(PATHS), draw.choice(AGENTS)])
            trace = draw.choice(traces)
            trace[0] -= 1
            if trace[0] == 0:
                traces.remove(trace)
            luck, host = draw.random(), draw.randrange(40)
            level, status, message = "debug" if luck < 0.25 else "info", 200, draw.choice(MESSAGES)
            if luck < 0.02:
                level, status = "error", draw.choice([500, 502, 503])
                message = f"upstream timeout after {draw.randrange(1000, 3000)} ms: connection refused"
            elif luck < 0.08:
                level, status, message = "warn", draw.choice([404, 429]), "slow request"
            out.write(
                f'{{"time":"{rfc3339(begin + DAY * number / records)}","level":"{level}",'
                f'"msg":"{message}","service":"{SERVICES[host % 8]}","host":"web{host}",'
                f'"trace_id":"{trace[1]}","span_id":"{draw.getrandbits(64):016x}",'
                f'"method":"{"GET" if luck > 0.3 else "POST"}","path":"{trace[3]}","status":{status},'
                f'"duration_ms":{int(draw.lognormvariate(3, 1))},"user_id":{trace[2]},'
                f'"user_agent":"{trace[4]}"}}\n')


def samples_of(path, count):
    """Yields `count` records, evenly spaced across the file."""
    size = os.path.getsize(path)
    with open(path, "rb") as lines:
        for number in range(count):
            lines.seek(size * (2 * number + 1) // (2 * count))
            lines.readline()
            yield json.loads(lines.readline())


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def bytes_in(directory):
    """Leaves out the 16 MiB that a Lignum node reserves for when its disk is full."""
    return sum(file.stat().st_size for file in pathlib.Path(directory).rglob("*")
               if file.is_file() and file.name != "reserve")


class Server:
    def __init__(self, name, directory):
        self.name, self.directory, self.port = name, os.path.join(directory, name), free_port()

    def start(self, command, ready):
        self.process = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        while self.process.poll() is None:
            try:
                return self.get(ready)
            except OSError:
                time.sleep(0.05)
        sys.exit(f"{command[0]} has exited")

    def get(self, path, **parameters):
        address = f"http://127.0.0.1:{self.port}{path}?{urllib.parse.urlencode(parameters)}"
        with urllib.request.urlopen(address) as reply:
            return reply.read().decode()

    def cpu_seconds(self):
        with open(f"/proc/{self.process.pid}/stat") as stat:
            return sum(map(int, stat.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")

    def peak_memory(self):
        with open(f"/proc/{self.process.pid}/status") as status:
            return next(int(line.split()[1]) >> 10 for line in status if line.startswith("VmHWM"))


class Lignum(Server):
    def __init__(self, name, directory, binaries, streams):
        super().__init__(name, directory)
        endpoint = f"127.0.0.1:{free_port()}"
        self.streams = streams
        self.logctl = [f"{binaries}/logctl", "--endpoints", endpoint]
        self.start([f"{binaries}/logd", "--data", self.directory, "--listen", endpoint, "--http",
                    f"127.0.0.1:{self.port}", "--seal-after", f"{SEAL_SECONDS}s"], "/readyz")

    def groups(self):
        return json.loads(subprocess.check_output(self.logctl + ["stat", "-o", "json"]))["groups"]

    def append_over_http(self, path):
        with open(path, "rb") as lines:
            for chunk in iter(lambda: lines.readlines(1 << 20), []):
                urllib.request.urlopen(urllib.request.Request(
                    f"http://127.0.0.1:{self.port}/v1/streams/app/records", b"".join(chunk),
                    {"Content-Type": "application/x-ndjson"})).read()

    def append_with_logctl(self, path):
        with contextlib.ExitStack() as stack, open(path, "rb") as lines:
            writers = [stack.enter_context(subprocess.Popen(
                self.logctl + ["-q", "append", "--create", "--json", f"app{number}"], stdin=subprocess.PIPE))
                for number in range(self.streams)]
            for writer, chunk in zip(itertools.cycle(writers), iter(lambda: lines.readlines(8192), [])):
                writer.stdin.write(b"".join(chunk))
        if any(writer.returncode for writer in writers):
            sys.exit("logctl append has failed")

    def load(self, path):
        """With many streams, logctl parses the JSON, which the node's CPU time then lacks."""
        (self.append_over_http if self.streams == 1 else self.append_with_logctl)(path)
        self.wait_until_compressed()

    def wait_until_compressed(self):
        time.sleep(SEAL_SECONDS + 4)
        while any(group.get("waiting_segments") for group in self.groups()):
            time.sleep(0.5)

    def find(self, query, _, **options):
        return len(self.get("/v1/streams/app*/records", query=query, **options).splitlines())

    def count(self, query, _, by):
        lines = self.get("/v1/streams/app*/counts", query=query, **({"by": by} if by else {}))
        return sorted(json.loads(line)["records"] for line in lines.splitlines())


class VictoriaLogs(Server):
    def __init__(self, directory, binary):
        super().__init__("VictoriaLogs", directory)
        self.start([binary, f"-storageDataPath={self.directory}",
                    f"-httpListenAddr=127.0.0.1:{self.port}"], "/health")

    def load(self, path):
        address = (f"http://127.0.0.1:{self.port}/insert/jsonline?_stream_fields=host&"
                   "_msg_field=msg,_msg&_time_field=time,_time")
        with open(path, "rb") as lines:
            urllib.request.urlopen(urllib.request.Request(address, lines, {
                "Content-Type": "application/stream+json",
                "Content-Length": str(os.path.getsize(path))})).read()
        self.wait_until_compressed()

    def wait_until_compressed(self):
        self.get("/internal/force_flush")
        time.sleep(6)
        self.get("/internal/force_merge")
        size = 0
        while size != (size := bytes_in(self.directory)) or 'vl_active_force_merges 0' not in self.get("/metrics"):
            time.sleep(2)

    def find(self, _, query, since=None, until=None, last=None):
        query += f" _time:[{since}, {until})" if since else ""
        return len(self.get("/select/logsql/query", query=query, **({"limit": last} if last else {})).splitlines())

    def count(self, _, query, by):
        stats = f"{query} | stats {f'by ({by})' if by else ''} count() records"
        return sorted(int(json.loads(line)["records"])
                      for line in self.get("/select/logsql/query", query=stats).splitlines())


def compare(servers, title, questions, cold=False):
    """Each question is a function of a server."""
    times = {server: [] for server in servers}
    for question in questions:
        answers = []
        for server in servers:
            if cold:
                subprocess.run("sync; echo 1 > /proc/sys/vm/drop_caches", shell=True, check=True)
            begin = time.perf_counter()
            answers.append(question(server))
            times[server].append(time.perf_counter() - begin)
        if any(answer != answers[0] for answer in answers):
            sys.exit(f"{title}: the results differ: {str(answers)[:300]}")
    print(f"{title:<34}" + "".join(f"{1000 * statistics.median(times[server]):>14.1f}" for server in servers),
          flush=True)


def ask_all(servers, path, rare, word):
    samples = list(samples_of(path, 20))
    print(f"{'milliseconds':<34}" + "".join(f"{server.name:>14}" for server in servers))
    finds = [lambda server, query=f'{rare}:"{sample[rare]}"': server.find(query, query) for sample in samples]
    compare(servers, f"find by {rare}", finds)
    hours = [time.time() - 3600 * hour for hour in range(2, 23, 4)]
    compare(servers, "a minute", [lambda server, at=int(at): server.find(
        "", "*", since=rfc3339(at), until=rfc3339(at + 60)) for at in hours])
    compare(servers, "the newest 100 with a word", [lambda server: server.find(word, f"i({word})", last=100)] * 5)
    compare(servers, "all with a frequent word", [lambda server: server.find(word, f"i({word})")] * 3)
    counts = [("count a frequent word", word, f"i({word})", ""), ("count by host", "", "*", "host"), ("a word nowhere", "nowhere", "nowhere", ""),
              ("a pattern nowhere", '~"No.?wh[ae]re"', '~"No.?wh[ae]re"', ""),
              ("a pattern without fixed text", *['~"[x-z][0-9]{3}[q-r][5-6]{9}"'] * 2, "")]
    if "status" in samples[0]:
        counts += [("count by level", "", "*", "level"),
                   ("count errors by host", "level:error", "level:=error", "host"),
                   ("count status:500 by host", "status:500", "status:500", "host")]
        for title, stages, theirs in [("top 10 users", "top 10 user_id", "top 10 by (user_id)"),
                                      ("percentiles by path", "stats p99(duration_ms) by path",
                                       "stats by (path) quantile(0.99, duration_ms)"),
                                      ("distinct users by service", "stats count_uniq(user_id) by service",
                                       "stats by (service) count_uniq(user_id)"),
                                      ("extract and average", 'extract "after <ms> ms" | stats avg(ms) by host',
                                       'extract "after <ms> ms" | stats by (host) avg(ms)'),
                                      ("the 20 slowest", "sort -duration_ms | limit 20",
                                       "sort by (duration_ms desc) limit 20")]:
            compare(servers, title, [lambda server: server.find(f"| {stages}", f"* | {theirs}")] * 3)
    for title, *question in counts:
        compare(servers, title, [lambda server, question=question: server.count(*question)] * 5)
    if os.geteuid() == 0:
        compare(servers, f"find by {rare}, cold", finds[::4], cold=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binaries", help="the directory with logd and logctl")
    parser.add_argument("--victoria-logs", help="the VictoriaLogs binary")
    parser.add_argument("--before", help="the directory with an older logd and logctl")
    parser.add_argument("--records", type=int, default=2_000_000, help="the number of records to generate")
    parser.add_argument("--input", help="use these JSON lines instead; they must be from the last day and have a field host")
    parser.add_argument("--rare", default="trace_id", help="a field with rare values")
    parser.add_argument("--word", default="timeout", help="a word that many messages have")
    parser.add_argument("--streams", type=int, default=1, help="the number of Lignum streams")
    options = parser.parse_args()
    servers = []
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        try:
            path = options.input or os.path.join(directory, "input")
            if not options.input:
                write_service_log(path, options.records)
            servers.append(Lignum("Lignum", directory, options.binaries, options.streams))
            if options.before:
                servers.append(Lignum("before", directory, options.before, options.streams))
            if options.victoria_logs:
                servers.append(VictoriaLogs(directory, options.victoria_logs))
            for server in servers:
                server.load(path)
            print(f"{'CPU seconds to ingest and index':<34}" +
                  "".join(f"{server.cpu_seconds():>14.1f}" for server in servers))
            ask_all(servers, path, options.rare, options.word)
            print(f"{'peak memory, MiB':<34}" + "".join(f"{server.peak_memory():>14}" for server in servers))
            print(f"{f'disk for {os.path.getsize(path) >> 20} MiB, MiB':<34}" +
                  "".join(f"{bytes_in(server.directory) / 2**20:>14.1f}" for server in servers))
        finally:
            for server in servers:
                server.process.terminate()
                server.process.wait()


if __name__ == "__main__":
    main()
