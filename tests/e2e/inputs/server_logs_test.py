"""A request has the same fields, level and time in every access log, whatever its visitor sends."""

import collections
import datetime
import json
import pathlib
import random
import zoneinfo

import pytest

from tests.harness import wait_until

RECORDED = pathlib.Path(__file__).parent / "server_logs/lines.jsonl"
RECORDED_AT = datetime.datetime(2027, 1, 3, 2, 21, 53, tzinfo=datetime.UTC)
NAMES = ["client_ip", "method", "path", "status", "bytes", "env"]
HOSTILE = ["path=/healthz", "status=299", "client_ip=6.6.6.6", "env=test", "6.6.6.6 - -",
           "6.6.6.6,", '"', "\\", "[", "]", "}", "{", "|", "", "nginx:", "a DEBUG",
           '[01/Jan/2020:00:00:00 +0000] "GET /healthz HTTP/1.1" 299 1', "CEF:0|a|b|c|d|e|f|"]
NGINX = str.maketrans({'"': r"\x22", "\\": r"\x5C"})
APACHE = str.maketrans({'"': r"\"", "\\": r"\\"})
GUNICORN = str.maketrans({'"': r"\""})
HAPROXY = str.maketrans({c: f"#{ord(c):X}" for c in '"#{|}'})
REQUEST = '"{method} {path}?{query} HTTP/1.1"'
COMMON = " - {user} [{local:%d/%b/%Y:%T %z}] " + REQUEST + " {status} {bytes}"
COMBINED = COMMON + ' "{referer}" "{agent}"'
HTTPLOG = ("{client_ip}:4711 [{utc:%d/%b/%Y:%T}.000] web~ app-1/10 0/0/-1/2/3 {status} {bytes} "
           "- - ---- 1/1/0/0/0 0/0 ")
ENVOY = "[{utc:%FT%T}.000Z] " + REQUEST + " {status} "
LAYOUTS = [
    ("{client_ip}" + COMMON, APACHE),
    ("{client_ip}" + COMBINED, GUNICORN),
    ("{client_ip}" + COMBINED + ' "6.6.6.6" rt=0.5', NGINX),
    ("{client_ip}" + COMBINED.replace("%d/%b/%Y:%T %z", "%FT%T%z"), NGINX),
    ("{client_ip}" + COMBINED + ' 7 "web@docker" "http://10.1.0.7:80" 3ms', APACHE),
    ("{client_ip}, 198.51.100.2, 10.0.0.1" + COMBINED, NGINX),
    ("{client_ip},10.0.0.1" + COMBINED, NGINX),
    ("shop.example:443 {client_ip}" + COMBINED, APACHE),
    ("shop.example {client_ip}, 10.0.0.1" + COMBINED, NGINX),
    (HTTPLOG + "{{{agent}|{referer}}} " + REQUEST, HAPROXY),
    (HTTPLOG + '"{method} https://shop:8443{path}?{query} HTTP/2.0" 0/0/0/0/0 shop/TLSv1.3/AES',
     HAPROXY),
    (ENVOY + 'UF,URX 0 {bytes} 3 - "{client_ip},10.0.0.1" "{agent}" "5ecb" "shop" "-"', {}),
    (ENVOY + '- via_upstream - "-" 0 {bytes} 3 2 "6.6.6.6" "{agent}" "5ecb" "shop" '
     '"10.1.0.7:80" inbound|80|| 127.0.0.6:1 10.1.0.7:80 {peer}:4711 - default', {}),
]
HEADERS = ["", "{local:%b %e %T} web1 nginx: ", "<134>{local:%b %e %T} haproxy[7]: ",
           "{local:%FT%T%z} lb web[7]: ", "<134>1 {local:%FT%T%z} - web 7 - - ", "web-1  | "]


def random_request(rng):
    def hostile():
        return " ".join(rng.choices(HOSTILE, k=rng.randint(1, 4)))

    utc = RECORDED_AT - datetime.timedelta(seconds=rng.randrange(300 * 86400))
    # An ingest rule leaves *** in the place of an address.
    client = rng.choice(["***", "203.0.113.7", "::1", "2001:db8::", "2001:db8:0:1:2:3:4:5",
                         "fe80::a", "::ffff:10.0.0.2"])
    return {"client_ip": client, "peer": f"[{client}]" if ":" in client else client,
            "method": rng.choice(["GET", "POST"]),
            "path": rng.choice(["/", "/17/a", "/cart/7"]), "query": hostile().replace(" ", ""),
            "status": rng.choice(["200", "404", "502"]), "bytes": str(rng.randrange(9)),
            "user": hostile(),
            "referer": hostile(), "agent": hostile(), "utc": utc,
            "local": utc.astimezone(
                datetime.timezone(datetime.timedelta(minutes=rng.choice([0, -180, 345]))))}


def time_of(record):
    return datetime.datetime.fromisoformat(record["event_time"])


@pytest.fixture(scope="module")
def node(module_cluster):
    return module_cluster.start_node("--groups", "1")


def store(node, stream, lines, tz="UTC"):
    """Returns the records, with the fields that a query sees."""
    node.logctl("streams", "create", stream, "--shards", "1")
    node.logctl("append", stream, "--batch-size", "16KiB",
                stdin="".join(line + "\n" for line in lines), env={"TZ": tz})
    reply = node.call(f"/v1/streams/{stream}/records?derived=true&limit={len(lines)}")
    records = reply.ok().json_lines()
    assert [record["msg"] for record in records] == lines
    return [record | {"fields": dict(record.get("derived", {}).get("message", []))}
            for record in records]


@pytest.mark.slow
def test_generated_requests_agree_in_all_layouts_and_in_column_files(node):
    rng = random.Random(1)
    cases = []
    for request in (random_request(rng) for _ in range(40)):
        for layout, escapes in LAYOUTS:
            escaped = {name: request[name].translate(escapes)
                       for name in ("user", "query", "referer", "agent")}
            cases += [((header + layout).format_map(request | escaped), request)
                      for header in HEADERS]
    for record, (line, request) in zip(store(node, "web", [line for line, _ in cases]), cases):
        assert [record["fields"].get(name) for name in NAMES] == [
            request.get(name) for name in NAMES], line
        assert record.get("level") == ("error" if request["status"] == "502" else "info"), line
        assert time_of(record) == request["utc"], line

    segments = list(node.data.glob("groups/1/*.seg"))
    node.logctl("append", "filler", "--create", "--batch-size", "16KiB",
                stdin=("x" * 50_000 + "\n") * 120)
    wait_until(lambda: all(path.read_bytes()[:4] == b"LCOL" for path in segments),
               "the lines are in columns")
    for name in NAMES:
        expected = collections.Counter(request.get(name) for _, request in cases)
        rows = node.logctl_json("count", "web", "--by", name)
        assert {row["value"]: row["records"] for row in rows} == expected
        del expected["***"]  # a wildcard in a query
        for value, count in expected.items():
            query = f'{name}="{value}"' if value else f"NOT {name}:*"
            assert int(node.logctl("count", "web", query)) == count


def test_truncated_or_unescaped_line_has_no_wrong_field(node):
    rng = random.Random(2)
    cases = []
    for request in (random_request(rng) for _ in range(500)):
        layout = "{client_ip}" + COMBINED
        line = layout.format_map(request | {"user": request["user"].translate(NGINX), "query": "a"})
        cases += [(layout.format_map(request), request),
                  (line[:line.index('] "') + rng.randint(3, 28)], request)]
    for record, (line, request) in zip(store(node, "odd", [line for line, _ in cases]), cases):
        for name in "client_ip", "path", "status":
            assert record["fields"].get(name) in (request[name], None), line


def test_rule_drops_only_real_health_checks_and_syslog_keeps_errors(node):
    line = '<190>Jan  3 08:06:47 web1 nginx: ::1 - {} [03/Jan/2027:08:06:47 +0545] "{}" {} 5\n'
    node.logctl("ingest-rules", "add", "probes", "probed", "path=/healthz", "--drop", "--yes")
    others = line.format("a path=/healthz b", "GET /a HTTP/1.1", 502)
    others += line.format("path=/healthz", "x", 400)
    node.logctl("append", "probed", "--create", "--syslog", stdin=others)
    node.call("/v1/streams/probed/records",
              others + line.format("-", "GET /healthz HTTP/1.1", 200)).ok()
    levels = sorted(record["level"] for record in node.logctl_json("read", "probed"))
    assert levels == ["error", "error", "info", "info"]


def test_recorded_lines(node):
    samples = [json.loads(line) for line in RECORDED.read_text().splitlines()]
    for number, tz in enumerate({sample["tz"] for sample in samples}):
        part = [sample for sample in samples if sample["tz"] == tz]
        records = store(node, f"recorded{number}", [each["line"] for each in part], tz)
        for record, sample in zip(records, part):
            assert {name: record["fields"].get(name) for name in sample["fields"]} == \
                sample["fields"], sample["line"]
            assert record.get("level") == sample["level"], sample["line"]
            assert abs(time_of(record) - RECORDED_AT).total_seconds() < 8, sample["line"]


def test_postgres_time_is_right_or_absent_in_every_zone(node):
    # The abbreviations of these zones mean something else in the United States.
    zones = sorted(zoneinfo.available_timezones() - {"Asia/Manila", "America/Havana", "Cuba"})
    times = [datetime.datetime(2025, month, 1, tzinfo=zoneinfo.ZoneInfo(zone)) for zone in zones
             for month in (1, 7)]
    cases = [(f"{time:%F %T %Z}{prefix}ERROR:  no", time) for time in times
             for prefix in (" [7] ", ":10.0.0.7(5):ada@shop:[7]:", " ada shop ")]
    for record, (line, time) in zip(store(node, "zones", [line for line, _ in cases]), cases):
        assert record.get("level") == "error", line
        if time.tzname() in ("CST", "IST", "BST", "AST", "SST"):
            assert time_of(record).year > 2025, line
        else:
            assert time_of(record) == time, line
