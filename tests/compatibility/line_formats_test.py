"""Searches by the fields of line formats in column files and search indexes of version 1.0.0.

That version knew no such fields, so its Bloom filters and counts must not rule out their records.

The archive has the lines of FORMATS. After changing them, record it with the programs of 1.0.0:

    python3 -Bm tests.compatibility.line_formats_test PROGRAMS
"""

import collections
import json
import pathlib
import sys
import tempfile

from tests.compatibility.builds import GOLDEN, PATIENCE, MixedCluster, assert_same, runnable
from tests.compatibility.record import archive
from tests.harness import output_of, wait_until

ARCHIVE = GOLDEN / "line-formats-1.0.0.tar.xz"
LINES = 1200
# By stream: the layout of a line, and two common values and a rare one for each field.
FORMATS = {
    "access": ('{client_ip} - {user} [19/Dec/2026:10:00:00 +0000] '
               '"{method} {path}?{query_string} HTTP/1.1" {status} {n} "-" "{user_agent}"',
               {"client_ip": ["10.0.0.1", "10.0.0.12", "2001:db8::7"],
                "user": ["ada", "bob2", "eve"],
                "method": ["GET", "POST", "DELETE"], "path": ["/", "/cart/17", "/größe"],
                "query_string": ["a=1", "b", "status=200"], "status": ["200", "404", "503"],
                "user_agent": ["curl/8.0", "probe", "Mozilla/5.0 (X11; Linux)"]}),
    "cef":
    ("CEF:0|{device_vendor}|Wall|1.0|{n}|{name}|{severity}|src={src} suser={suser} cs1={cs1}",
     {"device_vendor": ["Acme", "F5", "Other Inc."],
      "name": ["Allowed", "Rule 7", "Request blocked"],
      "severity": ["1", "3", "10"], "src": ["192.0.2.7", "192.0.2.70", "198.51.100.1"],
      "suser": ["Ada", "bob", "Ada Byron"], "cs1": ["x", "7", "two words"]}),
    "spring":
    ("2026-12-19T10:00:00.123Z  INFO 1 --- [shop] [{thread:>15}] {logger:<40} : saved order {n}",
     {"thread": ["main", "nio-8080-exec-1", "scheduling-1"],
      "logger": ["c.e.shop.Cart", "c.e.shop.S3Store", "o.a.c.c.C.[Tomcat].[localhost]"]}),
    "postgres": ("2026-12-19 10:00:00.123 UTC [{pid}] {user}@{database} LOG:  duration: {n} ms",
                 {"pid": ["42", "421", "9000"], "user": ["ada", "app1", "eve@example.com"],
                  "database": ["shop", "shop2", "billing"]}),
}


def rows_of(stream):
    """Yields each line with its fields. Only one line has the rare value of a field."""
    layout, choices = FORMATS[stream]
    for n in range(LINES):
        fields = {name: values[2 if n == 150 * i + 77 else n >> i & 1]
                  for i, (name, values) in enumerate(choices.items())}
        yield layout.format(n=n, **fields), fields


def record_node(programs, directory, flag, is_done):
    directory.mkdir()
    with MixedCluster(programs, directory=directory) as cluster:
        cluster.start(1, "--groups", "1", "--audit-retention", "forever", flag)
        # The filler seals the first two segments, which have 1.25 MiB.
        texts = {stream: "".join(line + "\n" for line, _ in rows_of(stream)) for stream in FORMATS}
        for stream, text in (texts | {"filler": ("x" * 50_000 + "\n") * 22}).items():
            cluster.logctl("streams", "create", stream, "--shards", "1", "--retention", "forever")
            cluster.logctl("append", stream, "--batch-size", "16KiB", stdin=text)
        sealed = sorted(cluster.nodes[0].data.glob("groups/1/*.seg"))[:2]
        wait_until(lambda: all(map(is_done, sealed)), f"the node has {directory.name}", PATIENCE)
        cluster.nodes[0].stop()


def record(programs):
    with tempfile.TemporaryDirectory() as temporary:
        directory = pathlib.Path(temporary)
        record_node(programs, directory / "columns", "--compress-segments=true",
                    lambda path: path.read_bytes()[:4] == b"LCOL")
        record_node(programs, directory / "indexes", "--compress-segments=false",
                    lambda path: path.with_suffix(".index").exists())
        archive(directory, ARCHIVE)


def check_filter(cluster, stream, query, matches):
    found = cluster.logctl("read", stream, f"--query={query}", "-o", "raw").splitlines()
    assert_same(found, [line for line, fields in rows_of(stream) if matches(fields)], query)


def check_field(cluster, stream, field, rare):
    query = f"{field}={json.dumps(rare, ensure_ascii=False)}"
    check_filter(cluster, stream, query, lambda each: each[field] == rare)
    groups = cluster.logctl_json("read", stream, f"| stats count() as lines by {field}")
    assert {str(group[field]): int(group["lines"]) for group in groups} == \
        collections.Counter(fields[field] for _, fields in rows_of(stream)), (stream, field)


def check_node(programs, name, files):
    with MixedCluster(runnable(programs)) as cluster:
        output_of(cluster.run("tar", "--no-same-owner", "--strip-components=1", "-xf", ARCHIVE,
                              name))
        oldest = min(cluster.directory.glob(f"node1/data/groups/1/{files}"))
        recorded = oldest.stat().st_mtime_ns
        cluster.start(1, "--compress-segments=false")
        for stream, (_, choices) in FORMATS.items():
            for field, values in choices.items():
                check_field(cluster, stream, field, values[2])
        check_filter(cluster, "access", "status>=500", lambda fields: fields["status"] == "503")
        check_filter(cluster, "access", "-status=200 path=/",
                     lambda each: each["status"] != "200" and each["path"] == "/")
        check_filter(cluster, "spring", "thread:*", lambda _: True)
        assert oldest.stat().st_mtime_ns == recorded, "the node has replaced the recorded file"


def test_column_files(programs):
    check_node(programs, "columns", "*.seg")


def test_search_indexes(programs):
    check_node(programs, "indexes", "*.index")


if __name__ == "__main__":
    record(runnable(pathlib.Path(sys.argv[1]).resolve()))
