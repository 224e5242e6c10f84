"""LogQL's metric queries agree with a model, whether the nodes count or the lines are read."""

import collections
import math
import random
import statistics
import time

Line = collections.namedtuple("Line", "ms labels text took")
START = (int(time.time()) - 7200) * 1000

# The labels and the lines use the same words, and each must be searched without the other.
FILTERS = {
    '{app="shop"}': lambda line: line.labels["app"] == "shop",
    '{app=~".+", host!="a"}': lambda line: line.labels.get("host") != "a",
    '{app=~".+", host="a"} |= "error"': lambda line: (
        line.labels.get("host") == "a" and "error" in line.text),
    '{app=~"shop|cart"} != "shop"': lambda line: "shop" not in line.text,
    '{app="cart"} !~ "err|ERR" | zone=""': lambda line: (
        line.labels["app"] == "cart" and "err" not in line.text.lower()
        and "zone" not in line.labels),
}
OF_NUMBERS = {
    "avg_over_time(": statistics.fmean,
    "max_over_time(": max,
    "first_over_time(": lambda numbers: numbers[0],
    "last_over_time(": lambda numbers: numbers[-1],
    "stddev_over_time(": statistics.pstdev,
    "quantile_over_time(0.5, ": statistics.median,
}


def push_lines(node, rng):
    """Pushes lines out of order, many of them on the edge of a range. Returns them by time."""
    lines = []
    for slot in rng.sample(range(1200), 900):
        labels = {"app": rng.choice(("shop", "cart")), "host": rng.choice(("a", "b", "error", "")),
                  "zone": rng.choice(("eu", ""))}
        took = rng.randrange(1000)
        word = rng.choice(("error", "ERROR", "shop", "fine"))
        text = rng.choice((f'{{"host":"a","zone":"us","msg":"{word}","took":{took}}}',
                           f"host=a app=shop msg={word} took={took}"))
        lines.append(Line(START + slot // 2 * 1000 + slot % 2,
                          {k: v for k, v in labels.items() if v}, text, took))
    streams = [{"stream": line.labels, "values": [[f"{line.ms}000000", line.text]]}
               for line in lines]
    node.call("/loki/api/v1/push", {"streams": streams}).ok()
    return sorted(lines, key=lambda line: line.ms)


def ask(node, path, **parameters):
    return node.get(f"/loki/api/v1/{path}", **parameters)["data"]


def answer(node, query, points):
    """Returns the value for each set of labels and each of `points`, a range of milliseconds."""
    if len(points) == 1:
        result = ask(node, "query", query=query, time=points[0] // 1000)["result"]
    else:
        result = ask(node, "query_range", query=query, start=points[0] // 1000,
                     end=points[-1] // 1000, step=points.step // 1000)["result"]
    return {(frozenset(series["metric"].items()), round(at * 1000)): float(value)
            for series in result for at, value in series.get("values") or [series["value"]]}


def check_random_query(node, rng, lines):
    selector, passes = rng.choice(list(FILTERS.items()))
    by = rng.sample(("app", "host", "zone", "stream"), rng.randrange(4))
    seconds, offset = rng.choice((1, 7, 30, 120)), rng.choice((0, 0, 45, -20))
    step = rng.choice((5, 30, 47))
    first = START + rng.randrange(-30, 500) * 1000
    points = range(first, first + rng.choice((1, 200_000)), step * 1000)
    window, grouping = f"[{seconds}s] offset {offset}s", f"by ({', '.join(by)})"
    function, of_numbers = rng.choice(list(OF_NUMBERS.items()))
    query, value_of = rng.choice((
        (f"sum {grouping} (count_over_time({selector} {window}))", len),
        (f"sum {grouping} (rate({selector} {window})) * 60",
         lambda found: len(found) / seconds * 60),
        (f"sum {grouping} (bytes_over_time({selector} {window}))",
         lambda found: sum(len(line.text) for line in found)),
        (f"{function}{selector} | regexp `took\\D+(?P<n>\\d+)` | unwrap n {window}) {grouping}",
         lambda found: of_numbers([line.took for line in found]))))
    groups = collections.defaultdict(list)
    for line in filter(passes, lines):
        labels = {**line.labels, "stream": line.labels["app"]}
        key = frozenset((name, labels[name]) for name in by if name in labels)
        for point in points:
            if point - seconds * 1000 < line.ms + offset * 1000 <= point:
                groups[key, point].append(line)
    found = answer(node, query, points)
    wrong = [key for key in found.keys() | groups.keys()
             if key not in found or key not in groups
             or not math.isclose(found[key], value_of(groups[key]), abs_tol=1e-9)]
    assert not wrong, (query, points, wrong[0], found.get(wrong[0]), groups.get(wrong[0]))


def check_alerts(node, lines):
    end = START // 1000 + 600
    errors = 'sum(count_over_time({app=~".+"} |= "error" [1h]))'
    share = sum("error" in line.text for line in lines) / len(lines)
    for query, wanted in (
            (f'{errors} / sum(count_over_time({{app=~".+"}}[1h])) > 0.1', [({}, str(share))]),
            (f"{errors} > 10000", []),
            ('sum(rate({stream="missing"}[5m])) or vector(0)', [({}, "0")]),
            ('sum(rate({app="shop"} != "" [5m]))', []),
            ('sum(rate({app="shop", level="warn"} | level="error" [5m]))', []),
            ('absent_over_time({app="silent"}[5m])', [({"app": "silent"}, "1")]),
            ('absent_over_time({app="shop"}[5m])', []),
            ('absent_over_time({stream="shop"}[5m] offset 90y)', [({"stream": "shop"}, "1")]),
            ('sum(count_over_time({app=~".+"}[90y]))', [({}, str(len(lines)))])):
        found = [(each["metric"], each["value"][1])
                 for each in ask(node, "query", query=query, time=end)["result"]]
        assert found == wanted, query
    scalar = ask(node, "query", query="1 + 1", time=end)
    assert (scalar["resultType"], scalar["result"]) == ("scalar", [end, "2"])


def check_order_within_a_millisecond(node):
    values = [[f"{START}00000{n}", f"n={n}"] for n in (2, 3, 1)]
    streams = [{"stream": {"job": "close", "host": line}, "values": [[at, line]]}
               for at, line in values]
    node.call("/loki/api/v1/push", {"streams": streams}).ok()
    for function, wanted in (("first_over_time", 1), ("last_over_time", 3)):
        found = answer(node, function + '({job="close"} | logfmt | unwrap n [1m]) by ()',
                       [START + 1000])
        assert list(found.values()) == [wanted], function


def test_metric_queries_agree_with_the_model(node):
    rng = random.Random(1)
    lines = push_lines(node, rng)
    for _ in range(300):
        check_random_query(node, rng, lines)
    check_alerts(node, lines)
    check_order_within_a_millisecond(node)
