"""Measures the disk usage of one node for inputs that are hard to compress.

    python3 -Bm tests.bench.disk_bench build/release/bin --victoria-logs ~/go/bin/victoria-logs

Both servers receive the same records. Sizes are taken after compression, and exclude what an empty
server takes.
"""

import base64
import collections
import json
import random
import time

from tests.bench.append_rig import parser_for
from tests.bench.search_data import DAY, service_log
from tests.bench.search_servers import Lignum, VictoriaLogs, bytes_in
from tests.harness import Cluster


def post_all(server, path, content_type, bodies):
    connection = server.connect()
    for body in bodies:
        server.exchange(connection, "POST", path, body, {"Content-Type": content_type})


def through_loki(server, lines):
    """As an agent pushes them: 500 lines at a time, with the labels of their pod."""
    def bodies():
        for first in range(0, len(lines), 500):
            pods = collections.defaultdict(list)
            for number, line in enumerate(lines[first:first + 500], first):
                record = json.loads(line)
                nanos = START_NS + number * 1_000_003
                pods[record["service"], record["host"]].append([str(nanos), line])
            yield json.dumps(
                {"streams": [{"stream": {"service_name": service, "pod": pod}, "values": values}
                             for (service, pod), values in pods.items()]})
    prefix = "/insert" if isinstance(server, VictoriaLogs) else ""
    post_all(server, prefix + "/loki/api/v1/push", "application/json", bodies())


def as_json_lines(server, lines, per_request):
    path = ("/insert/jsonline?_stream_fields=host&_msg_field=msg&_time_field=time"
            if isinstance(server, VictoriaLogs) else "/v1/streams/app/records")
    post_all(server, path, "application/x-ndjson",
             ("\n".join(lines[first:first + per_request])
              for first in range(0, len(lines), per_request)))


def random_values(server, count):
    """Sends 1,000 random bytes per record. VictoriaLogs stores only text, so they are in base64."""
    draw = random.Random(1)
    as_json_lines(server, [json.dumps({"msg": base64.b64encode(draw.randbytes(1000)).decode()})
                           for _ in range(count)], 500)


START_NS = time.time_ns() - 3600 * 10**9


def main():
    parser = parser_for(__doc__)
    parser.add_argument("binaries", help="the directory with logd and logctl")
    parser.add_argument("--victoria-logs", help="the VictoriaLogs binary")
    parser.add_argument("--records", type=int, default=200_000)
    options = parser.parse_args()
    lines = [json.dumps(record, separators=(",", ":"))
             for record in service_log(options.records, 1, time.time() - DAY, time.time())]
    inputs = {"through Loki": lambda server: through_loki(server, lines),
              "random bytes": lambda server: random_values(server, options.records // 10),
              "batches of one record": lambda server:
              as_json_lines(server, lines[:options.records // 10], 1)}
    for title, send in inputs.items():
        with Cluster(options.binaries, parent="/var/tmp") as cluster:
            servers = [Lignum("Lignum", cluster, cluster.programs)]
            if options.victoria_logs:
                servers.append(VictoriaLogs(cluster, options.victoria_logs))
            sizes = []
            for server in servers:
                empty = bytes_in(server.directory)
                send(server)
                server.wait_until_compressed()
                if isinstance(server, VictoriaLogs):
                    server.merge()
                sizes.append(f"{server.name} {(bytes_in(server.directory) - empty) / 2**20:.2f}")
            print(f"{title}, MiB: {', '.join(sizes)}", flush=True)


if __name__ == "__main__":
    main()
