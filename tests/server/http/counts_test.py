"""Searches and counts through logctl and HTTP, at and beyond the documented limits."""

import datetime
import json
import re

import pytest

from tests.harness import json_lines, output_of


def timestamp(start, seconds):
    return (datetime.datetime.fromisoformat(start)
            + datetime.timedelta(seconds=seconds)).isoformat() + "Z"


@pytest.fixture(scope="module")
def node(module_cluster):
    module_cluster.use_token, module_cluster.timeout = False, "60s"
    # No result may depend on the time zone of the node.
    return module_cluster.start_node(env={"TZ": "JST-9"})


@pytest.fixture(autouse=True)
def logctl_uses_utc(monkeypatch):
    monkeypatch.setenv("TZ", "UTC")


def hints(node, *words):
    """Returns the standard error of a command that must succeed."""
    done = node.run_logctl(*words)
    output_of(done)
    return done.stderr


def fill(node, stream, lines):
    node.logctl("streams", "create", stream, "--shards", "1")
    node.logctl("append", stream, stdin="".join(line + "\n" for line in lines))


def http(node, stream, parameters):
    return node.call(f"/v1/streams/{stream}/counts?{parameters}").ok().json_lines()


def test_counting_by_a_missing_field_suggests_an_alternative(node):
    fill(node, "hints", ['{"host":"web1","pid":7}', "user=ada"])
    for by, advice in [("day", "'day'; to count by time, give a duration: --by 1d"),
                       ("host,hours", "'hours'; to count by time, give a duration: --by 1h"),
                       ("stream", "'stream'; to count by stream, use --by _stream"),
                       ("severity", "'severity'; to count by level, use --by level"),
                       ("hots", "'hots'; did you mean 'host'?"),
                       ("colour", "'colour'; available fields: host, pid, user")]:
        assert f"no record has a field {advice}\n" in hints(node, "count", "hints", "--by", by)
    assert "none of the counted records has the field 'host'" in \
        hints(node, "count", "hints", "user=ada", "--by", "host")


def test_a_late_value_among_many_is_first_and_exact(node):
    fill(node, "many", [f"ip=10.{i}" for i in range(20_000)] + ["ip=late"] * 50)
    rows = node.logctl_json("count", "many", "--by", "ip")
    assert (rows[0], len(rows)) == ({"value": "late", "records": 50}, 20_001)
    assert http(node, "many", "by=ip&limit=1") == [rows[0], {"others": True, "records": 20_000}]
    [chart] = http(node, "many", "by=ip&step=3650d")
    assert (chart["complete"], chart["rows"][0]["values"]["late"], chart["rows"][0]["others"]) == \
        (True, 50, 19_991)


def test_more_than_64_mib_of_values_are_marked_in_every_format(node):
    fill(node, "wide", [f"v={i}{'x' * 500_000}" for i in range(140)] + ["v=late"] * 50)
    top = {"value": "late", "records": 50, "error_max": 1}
    assert http(node, "wide", "by=v&limit=1") == \
        [top, {"others": True, "records": 140, "error_max": 1}]
    [chart] = http(node, "wide", "by=v&step=3650d&limit=1")
    assert (chart["complete"], chart["error_max"], chart["rows"][0]["values"]) == \
        (False, 1, {"late": 50})
    table = node.logctl("count", "wide", "--by", "v").splitlines()
    assert re.search(r"^late +50 ", table[0])
    assert re.search(r"^\d+x+\.\.\. +1 ", table[1])
    assert re.search("^approximate: .* up to 1 more", table[-1])


def test_a_chart_of_more_than_10000_rows_is_not_complete(node):
    fill(node, "long", [f"{timestamp('2025-01-01', i)} tick" for i in range(10_001)])
    assert not http(node, "long", "step=1s")[0]["complete"]
    [chart] = http(node, "long", "step=1s&since=2025-01-01T00:00:01Z")
    assert (chart["complete"], len(chart["rows"])) == (True, 10_000)
    assert len(http(node, "long", "by=500ms")) == 10_001
    assert "none of the newest 1,000 records" in hints(node, "count", "long", "host=a")


def test_days_follow_the_time_zone(node):
    fill(node, "days", [f"{timestamp('2025-10-24T22:30', 3600 * i)} tick" for i in range(73)])
    berlin = [{"value": f"2025-10-{start}:00:00.000000Z", "records": records}
              for start, records in [("24T22", 24), ("25T22", 25), ("26T23", 24)]]
    for zone in ["Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3"]:
        assert node.logctl_json("count", "days", "--by", "1d", env={"TZ": zone}) == berlin
    assert http(node, "days", "by=1d&tz=Europe/Berlin") == berlin
    assert http(node, "days", "by=1d&tz=Europe/Berlin&since=2025-10-26&until=2025-10-27") == \
        berlin[1:2]
    [chart] = http(node, "days", "step=1d&tz=Europe/Berlin")
    assert [row["levels"]["none"] for row in chart["rows"]] == [24, 25, 24]
    in_utc = node.logctl_json("count", "days", "--by", "1d", "--utc", env={"TZ": "Europe/Berlin"})
    assert [row["records"] for row in in_utc] == [2, 24, 24, 23]
    assert http(node, "days", "by=1d") == in_utc
    assert re.search(r"^Oct 20 00:00:00  49 .*\nOct 27 00:00:00  24 ",
                     node.logctl("count", "days", "--by", "1w", env={"TZ": "Europe/Berlin"}))


def test_since_finds_records_whose_clock_was_far_ahead(node):
    now = datetime.datetime.now(datetime.timezone.utc).replace(tzinfo=None,
                                                               microsecond=0).isoformat()
    fill(node, "ahead", [json.dumps({"time": timestamp(now, hours * 3600), "n": hours})
                         for hours in (9, 0, 14, 4)])
    since = timestamp(now, 5 * 3600)
    for restart in (False, True):
        if restart:
            node.stop()
            node.start()
        for flags, wanted in (((), [9, 14]), (("--reverse",), [14, 9])):
            lines = node.logctl("read", "ahead", "--since", since, "-o", "raw", *flags)
            assert [row["n"] for row in json_lines(lines)] == wanted, flags
        assert node.logctl_json("count", "ahead", "--since", since) == [{"records": 2}]
        for flags in ("", "&reverse=true"):
            reply = node.call(f"/v1/streams/ahead/records?since={since}{flags}").ok()
            assert reply.text.count("time\\") == 2


def test_logfmt_and_json_are_counted_together(node):
    fill(node, "mixed", ["status=200 ms=12", 'ERROR msg="失败 status=1" status=503 ms=3000',
                         '{"status":503,"ms":1000}', "status=big ms=9007199254740993"])
    assert node.logctl_json("count", "mixed", "status>=500") == [{"records": 2}]
    rows = http(node, "mixed", "by=status&of=ms")
    assert [(row["value"], row["records"], "rounded" in row) for row in rows] == \
        [("503", 2, False), ("200", 1, False), ("big", 1, True)]
    assert rows[0]["sum"] == 4000
    assert "are rounded" in node.logctl("count", "mixed", "--of", "ms")
    assert "did you mean 'status'?" in hints(node, "count", "mixed", "stauts>5")


def test_words_of_all_scripts_are_found_and_highlighted(node):
    fill(node, "scripts", ["订单８８４１２支付失败", "STRASSE ОШИБКА"])
    assert "订单\x1b[7m８８４１２\x1b[27m支付" in \
        node.logctl("--color", "always", "read", "scripts", "--query", "88412")
    assert node.logctl_json("count", "scripts", "订单\u3000失败") == [{"records": 1}]
    assert node.logctl_json("count", "scripts", "-g", "straß", "--query", "ошибка") == \
        [{"records": 1}]


def test_a_start_outside_the_shard_is_reported_in_every_order(node):
    fill(node, "trimmed", "abcdef")
    for end in [4, 6]:
        node.logctl("streams", "trim", "trimmed/0", "--before", str(end), "--yes")
        for order in [[], ["-r"], ["-r", "-g", "z"], ["--order", "event-time"]]:
            assert f"2 to {end - 1} have been trimmed" in \
                node.logctl_error("read", "trimmed/0", "--from", "2", *order)
            assert "beyond the end offset" in \
                node.logctl_error("read", "trimmed/0", "--from", "7", *order)
        for order in ["", "&reverse=true", "&order=event-time"]:
            lines = node.call(
                f"/v1/streams/trimmed/records?shard=0&from=2{order}").ok().json_lines()
            assert [line["gap"] for line in lines if "gap" in line] == \
                [{"stream": "trimmed", "shard": 0, "from": 2, "to": end, "reason": "trimmed"}]
    assert node.call("/v1/streams/trimmed/records").ok().text == ""


def test_http_reads_times_in_utc_or_the_given_zone(node):
    fill(node, "zones", ["2025-03-01T20:00:00Z tick"])
    for parameters, records in [("since=2025-03-02", 0), ("since=2025-03-02&tz=Asia/Tokyo", 1)]:
        assert http(node, "zones", parameters) == [{"records": records}]
        assert len(node.call(f"/v1/streams/zones/records?{parameters}").ok().json_lines()) == \
            records


def test_until_applies_in_the_future_and_before_1970(node):
    node.logctl("streams", "create", "years")
    times = ["2024-03-01T00:00:00Z", "2025-03-01T00:00:00Z", "2200-03-01T00:00:00Z"]
    node.logctl("append", "years", "--records",
                stdin="\n".join(json.dumps({"msg": at, "event_time": at}) for at in times))
    for until, records in [("2199-01-01", 2), ("now", 3), ("1969-12-31T23:59:59.5Z", 0)]:
        assert node.logctl_json("count", "years", "--until", until) == [{"records": records}]
        assert len(node.logctl("read", "years", "--until", until).splitlines()) == records
    table = node.logctl("count", "years", "--by", "1d")
    assert [line[:11] for line in table.splitlines()] == \
        ["2024 Mar 01", "2025 Mar 01", "2200 Mar 01"]


def test_requests_beyond_a_limit_are_refused(node):
    fill(node, "small", [" ".join(f"name{i}=1" for i in range(21))])
    for words, message in [(["count", "small", "--by", "a,b,c"], "at most two fields"),
                           (["count", "small", "-g", r"\pL{1000}"], "pattern too large"),
                           (["tail", "small", "-n", "1000001"], "at most the last"),
                           (["read", "small", "-C", "10001"], "-C")]:
        assert message in node.logctl_error(*words)
    for parameters in ["counts?tz=Mars/Olympus",
                       "counts?tz=/etc/localtime", "counts?shard=4294967296",
                       "counts?step=1500us", "records?reverse=true&cursor=true"]:
        assert node.call(f"/v1/streams/small/{parameters}").status == 400, parameters
    assert ", ..." in hints(node, "count", "small", "colour>1")
