#!/usr/bin/env python3
"""Measures the disk usage of one node for inputs that are hard to compress.

    tests/bench/disk_bench.py build/release/bin --victoria-logs ~/go/bin/victoria-logs

Both servers receive the same records. Sizes are taken after compression, and exclude what an empty
server takes. See docs/design/history/search-benchmarks.md for results.
"""

import argparse
import base64
import collections
import http.client
import json
import random
import tempfile
import time

import search_data
import search_servers


def post_all(server, path, content_type, bodies):
    connection = http.client.HTTPConnection("127.0.0.1", server.port)
    for body in bodies:
        connection.request("POST", path, body, {"Content-Type": content_type})
        reply = connection.getresponse()
        text = reply.read()
        assert reply.status < 300, text


def through_loki(server, lines):
    """As an agent pushes them: 500 lines at a time, with the labels of their pod."""
    def bodies():
        for first in range(0, len(lines), 500):
            pods = collections.defaultdict(list)
            for number, line in enumerate(lines[first:first + 500], first):
                record = json.loads(line)
                pods[record["service"], record["host"]].append([str(START_NS + number * 1_000_003), line])
            yield json.dumps({"streams": [{"stream": {"service_name": service, "pod": pod}, "values": values}
                                          for (service, pod), values in pods.items()]})
    prefix = "/insert" if isinstance(server, search_servers.VictoriaLogs) else ""
    post_all(server, prefix + "/loki/api/v1/push", "application/json", bodies())


def as_json_lines(server, lines, per_request):
    path = ("/insert/jsonline?_stream_fields=host&_msg_field=msg&_time_field=time"
            if isinstance(server, search_servers.VictoriaLogs) else "/v1/streams/app/records")
    post_all(server, path, "application/x-ndjson",
             ("\n".join(lines[first:first + per_request]) for first in range(0, len(lines), per_request)))


def random_values(server, count):
    """Sends 1,000 random bytes per record. VictoriaLogs stores only text, so they are in base64."""
    draw = random.Random(1)
    as_json_lines(server, [json.dumps({"msg": base64.b64encode(draw.randbytes(1000)).decode()})
                           for _ in range(count)], 500)


START_NS = time.time_ns() - 3600 * 10**9


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binaries", help="the directory with logd and logctl")
    parser.add_argument("--victoria-logs", help="the VictoriaLogs binary")
    parser.add_argument("--records", type=int, default=200_000)
    options = parser.parse_args()
    lines = [json.dumps(record, separators=(",", ":"))
             for record in search_data.service_log(options.records, 1, time.time() - search_data.DAY, time.time())]
    inputs = {"through Loki": lambda server: through_loki(server, lines),
              "random bytes": lambda server: random_values(server, options.records // 10),
              "batches of one record": lambda server: as_json_lines(server, lines[:options.records // 10], 1)}
    for title, send in inputs.items():
        servers = []
        with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
            try:
                servers.append(search_servers.Lignum("Lignum", directory, options.binaries))
                if options.victoria_logs:
                    servers.append(search_servers.VictoriaLogs(directory, options.victoria_logs))
                sizes = []
                for server in servers:
                    empty = search_servers.bytes_in(server.directory)
                    send(server)
                    server.wait_until_compressed()
                    if isinstance(server, search_servers.VictoriaLogs):
                        server.merge()
                    sizes.append(f"{server.name} {(search_servers.bytes_in(server.directory) - empty) / 2**20:.2f}")
                print(f"{title}, MiB: {', '.join(sizes)}", flush=True)
            finally:
                for server in servers:
                    server.stop()


if __name__ == "__main__":
    main()
