#!/usr/bin/env -S python3 -B
"""Searches and counts through logctl and HTTP, at and beyond the limits in docs/limits.md.

    tests/server/http/counts_test.py build/dev/bin [unittest arguments]
"""

import datetime
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
import urllib.error

from node import Node

PROGRAMS = sys.argv.pop(1)


def objects(text):
    return [json.loads(line) for line in text.splitlines()]


def timestamp(start, seconds):
    return (datetime.datetime.fromisoformat(start) + datetime.timedelta(seconds=seconds)).isoformat() + "Z"


class Counts(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        # No result may depend on the time zone of the node.
        os.environ["TZ"] = "JST-9"
        cls.node = Node(PROGRAMS, pathlib.Path(directory.name))
        cls.addClassCleanup(cls.node.stop)

    def logctl(self, *words, text=None, zone="UTC", fails=False):
        done = subprocess.run([self.node.programs / "logctl", "-e", self.node.endpoint, "--timeout", "60s", *words],
                              input=text, capture_output=True, encoding="utf-8", env={**os.environ, "TZ": zone})
        self.assertEqual(done.returncode != 0, fails, done.stderr)
        return done

    def fill(self, stream, lines):
        self.logctl("streams", "create", stream, "--shards", "1")
        self.logctl("append", stream, text="".join(line + "\n" for line in lines))

    def rows(self, *words, **options):
        return objects(self.logctl("count", *words, "-o", "json", **options).stdout)

    def http(self, stream, parameters):
        return objects(self.node.request(f"/v1/streams/{stream}/counts?{parameters}"))

    def test_counting_by_a_missing_field_suggests_an_alternative(self):
        self.fill("hints", ['{"host":"web1","pid":7}', "user=ada"])
        for by, advice in [("day", "'day'; to count by time, give a duration: --by 1d"),
                           ("host,hours", "'hours'; to count by time, give a duration: --by 1h"),
                           ("stream", "'stream'; to count by stream, use --by _stream"),
                           ("severity", "'severity'; to count by level, use --by level"),
                           ("hots", "'hots'; did you mean 'host'?"),
                           ("colour", "'colour'; available fields: host, pid, user")]:
            self.assertIn(f"no record has a field {advice}\n", self.logctl("count", "hints", "--by", by).stderr)
        self.assertIn("none of the counted records has the field 'host'",
                      self.logctl("count", "hints", "user=ada", "--by", "host").stderr)

    def test_a_late_value_among_many_is_first_and_exact(self):
        self.fill("many", [f"ip=10.{i}" for i in range(20_000)] + ["ip=late"] * 50)
        rows = self.rows("many", "--by", "ip")
        self.assertEqual((rows[0], len(rows)), ({"value": "late", "records": 50}, 20_001))
        self.assertEqual(self.http("many", "by=ip&limit=1"), [rows[0], {"others": True, "records": 20_000}])
        [chart] = self.http("many", "by=ip&step=3650d")
        self.assertEqual((chart["complete"], chart["rows"][0]["values"]["late"], chart["rows"][0]["others"]),
                         (True, 50, 19_991))

    def test_more_than_64_mib_of_values_are_marked_in_every_format(self):
        self.fill("wide", [f"v={i}{'x' * 500_000}" for i in range(140)] + ["v=late"] * 50)
        top = {"value": "late", "records": 50, "error_max": 1}
        self.assertEqual(self.http("wide", "by=v&limit=1"), [top, {"others": True, "records": 140, "error_max": 1}])
        [chart] = self.http("wide", "by=v&step=3650d&limit=1")
        self.assertEqual((chart["complete"], chart["error_max"], chart["rows"][0]["values"]), (False, 1, {"late": 50}))
        table = self.logctl("count", "wide", "--by", "v").stdout.splitlines()
        self.assertRegex(table[0], r"^late +50 ")
        self.assertRegex(table[1], r"^\d+x+\.\.\. +1 ")
        self.assertRegex(table[-1], "^approximate: .* up to 1 more")

    def test_a_chart_of_more_than_10000_rows_is_not_complete(self):
        self.fill("long", [f"{timestamp('2025-01-01', i)} tick" for i in range(10_001)])
        self.assertFalse(self.http("long", "step=1s")[0]["complete"])
        [chart] = self.http("long", "step=1s&since=2025-01-01T00:00:01Z")
        self.assertEqual((chart["complete"], len(chart["rows"])), (True, 10_000))
        self.assertEqual(len(self.http("long", "by=500ms")), 10_001)
        self.assertIn("none of the newest 1,000 records", self.logctl("count", "long", "host=a").stderr)

    def test_days_follow_the_time_zone(self):
        self.fill("days", [f"{timestamp('2025-10-24T22:30', 3600 * i)} tick" for i in range(73)])
        berlin = [{"value": f"2025-10-{start}:00:00.000000Z", "records": records}
                  for start, records in [("24T22", 24), ("25T22", 25), ("26T23", 24)]]
        for zone in ["Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3"]:
            self.assertEqual(self.rows("days", "--by", "1d", zone=zone), berlin)
        self.assertEqual(self.http("days", "by=1d&tz=Europe/Berlin"), berlin)
        self.assertEqual(self.http("days", "by=1d&tz=Europe/Berlin&since=2025-10-26&until=2025-10-27"), berlin[1:2])
        [chart] = self.http("days", "step=1d&tz=Europe/Berlin")
        self.assertEqual([row["levels"]["none"] for row in chart["rows"]], [24, 25, 24])
        in_utc = self.rows("days", "--by", "1d", "--utc", zone="Europe/Berlin")
        self.assertEqual([row["records"] for row in in_utc], [2, 24, 24, 23])
        self.assertEqual(self.http("days", "by=1d"), in_utc)
        self.assertRegex(self.logctl("count", "days", "--by", "1w", zone="Europe/Berlin").stdout,
                         r"^Oct 20 00:00:00  49 .*\nOct 27 00:00:00  24 ")

    def test_since_finds_records_whose_clock_was_far_ahead(self):
        now = datetime.datetime.now(datetime.timezone.utc).replace(tzinfo=None, microsecond=0).isoformat()
        self.fill("ahead", [json.dumps({"time": timestamp(now, hours * 3600), "n": hours}) for hours in (9, 0, 14, 4)])
        since = timestamp(now, 5 * 3600)
        for restart in (False, True):
            if restart:
                self.node.stop()
                self.node.start("0")
            for flags, wanted in (((), [9, 14]), (("--reverse",), [14, 9])):
                lines = self.logctl("read", "ahead", "--since", since, "-o", "raw", *flags).stdout
                self.assertEqual([row["n"] for row in objects(lines)], wanted, flags)
            self.assertEqual(self.rows("ahead", "--since", since), [{"records": 2}])
            for flags in ("", "&reverse=true"):
                self.assertEqual(self.node.request(f"/v1/streams/ahead/records?since={since}{flags}").count("time\\"), 2)

    def test_logfmt_and_json_are_counted_together(self):
        self.fill("mixed", ["status=200 ms=12", 'ERROR msg="失败 status=1" status=503 ms=3000',
                            '{"status":503,"ms":1000}', "status=big ms=9007199254740993"])
        self.assertEqual(self.rows("mixed", "status>=500"), [{"records": 2}])
        rows = self.http("mixed", "by=status&of=ms")
        self.assertEqual([(row["value"], row["records"], "rounded" in row) for row in rows],
                         [("503", 2, False), ("200", 1, False), ("big", 1, True)])
        self.assertEqual(rows[0]["sum"], 4000)
        self.assertIn("are rounded", self.logctl("count", "mixed", "--of", "ms").stdout)
        self.assertIn("did you mean 'status'?", self.logctl("count", "mixed", "stauts>5").stderr)

    def test_words_of_all_scripts_are_found_and_highlighted(self):
        self.fill("scripts", ["订单８８４１２支付失败", "STRASSE ОШИБКА"])
        self.assertIn("订单\x1b[7m８８４１２\x1b[27m支付",
                      self.logctl("--color", "always", "read", "scripts", "--query", "88412").stdout)
        self.assertEqual(self.rows("scripts", "订单\u3000失败"), [{"records": 1}])
        self.assertEqual(self.rows("scripts", "-g", "straß", "--query", "ошибка"), [{"records": 1}])

    def test_a_start_outside_the_shard_is_reported_in_every_order(self):
        self.fill("trimmed", "abcdef")
        for end in [4, 6]:
            self.logctl("streams", "trim", "trimmed/0", "--before", str(end), "--yes")
            for order in [[], ["-r"], ["-r", "-g", "z"], ["--order", "event-time"]]:
                self.assertIn(f"2 to {end - 1} have been trimmed",
                              self.logctl("read", "trimmed/0", "--from", "2", *order, fails=True).stderr)
                self.assertIn("beyond the end offset", self.logctl("read", "trimmed/0", "--from", "7", *order, fails=True).stderr)
            for order in ["", "&reverse=true", "&order=event-time"]:
                lines = objects(self.node.request(f"/v1/streams/trimmed/records?shard=0&from=2{order}"))
                self.assertEqual([line["gap"] for line in lines if "gap" in line],
                                 [{"stream": "trimmed", "shard": 0, "from": 2, "to": end, "reason": "trimmed"}])
        self.assertEqual(self.node.request("/v1/streams/trimmed/records"), "")

    def test_http_reads_times_in_utc_or_the_given_zone(self):
        self.fill("zones", ["2025-03-01T20:00:00Z tick"])
        for parameters, records in [("since=2025-03-02", 0), ("since=2025-03-02&tz=Asia/Tokyo", 1)]:
            self.assertEqual(self.http("zones", parameters), [{"records": records}])
            self.assertEqual(len(objects(self.node.request(f"/v1/streams/zones/records?{parameters}"))), records)

    def test_until_applies_in_the_future_and_before_1970(self):
        self.logctl("streams", "create", "years")
        times = ["2024-03-01T00:00:00Z", "2025-03-01T00:00:00Z", "2200-03-01T00:00:00Z"]
        self.logctl("append", "years", "--records", text="\n".join(json.dumps({"msg": at, "event_time": at}) for at in times))
        for until, records in [("2199-01-01", 2), ("now", 3), ("1969-12-31T23:59:59.5Z", 0)]:
            self.assertEqual(self.rows("years", "--until", until), [{"records": records}])
            self.assertEqual(len(self.logctl("read", "years", "--until", until).stdout.splitlines()), records)
        table = self.logctl("count", "years", "--by", "1d").stdout
        self.assertEqual([line[:11] for line in table.splitlines()], ["2024 Mar 01", "2025 Mar 01", "2200 Mar 01"])

    def test_requests_beyond_a_limit_are_refused(self):
        self.fill("small", [" ".join(f"name{i}=1" for i in range(21))])
        for words, message in [(["count", "small", "--by", "a,b,c"], "at most two fields"),
                               (["count", "small", "-g", r"\pL{1000}"], "pattern too large"),
                               (["tail", "small", "-n", "1000001"], "at most the last"),
                               (["read", "small", "-C", "10001"], "-C")]:
            self.assertIn(message, self.logctl(*words, fails=True).stderr)
        for parameters in ["counts?tz=Mars/Olympus", "counts?tz=/etc/localtime", "counts?shard=4294967296",
                           "counts?step=1500us", "records?reverse=true&cursor=true"]:
            with self.assertRaises(urllib.error.HTTPError) as refused:
                self.node.request(f"/v1/streams/small/{parameters}")
            self.assertEqual(refused.exception.code, 400)
            refused.exception.close()
        self.assertIn(", ...", self.logctl("count", "small", "colour>1").stderr)


if __name__ == "__main__":
    unittest.main()
