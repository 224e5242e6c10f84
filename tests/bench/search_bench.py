"""Compares the CPU time that one node, VictoriaLogs and ClickHouse need to ingest and to search.

    python3 -Bm tests.bench.search_bench build/release/bin --victoria-logs PROGRAM --clickhouse

All ingest the same JSON lines, and then answer each question in turn. A time is the median of the
rounds after a first one that fills the caches. The exit status is 1 if any answers differ. See
docs/reference/benchmarks.md for results.
"""

import contextlib
import json
import pathlib
import re
import statistics
import sys
import time

from tests.bench import search_data, search_questions
from tests.bench.append_rig import parser_for, resolved
from tests.bench.search_servers import ClickHouse, Lignum, VictoriaLogs, bytes_in
from tests.harness import Cluster


def print_row(title, numbers, remark=""):
    print(f"{title:<34}" + "".join(f"{number:>14.1f}" for number in numbers) + remark, flush=True)


def compare(servers, title, questions, options):
    """Returns whether the answers agree, and the milliseconds of each server."""
    times, answers = {server: [] for server in servers}, {}
    for _ in range(1 + options.rounds):
        for server in servers:
            if options.after_pause:
                server.forget_searches()
            before = server.cpu_seconds()
            replies = [(question, server.ask(question)) for question in questions]
            times[server].append(server.cpu_seconds() - before)
            answers[server.name] = [sorted(numbers)
                                    for question, numbers in replies if question.exact]
    agree = all(answer == answers["Lignum"] for answer in answers.values())
    medians = [1000 * statistics.median(times[server][1:]) for server in servers]
    beginnings = {name: str(answer)[:70] for name, answer in answers.items()}
    print_row(title, medians, "" if agree else f"  DIFFERENT: {beginnings}")
    return agree, medians


def print_ratios(title, rows):
    """Prints the geometric mean of Lignum's time divided by that of each server."""
    if rows:
        means = [statistics.geometric_mean(row[0] / row[column] for row in rows)
                 for column in range(len(rows[0]))]
        print(f"{title:<34}" + "".join(f"{mean:>14.2f}" for mean in means), flush=True)


def prepare_input(directory, options):
    """Writes the file `input`, unless an earlier run has. Returns the questions about it."""
    end_file = directory / "end"
    end = int(end_file.read_text()) if end_file.exists() else int(time.time()) // 600 * 600
    begin = end - options.days * search_data.DAY
    shape = options.records, options.streams, begin, end
    if not end_file.exists():
        generate = search_data.service_log if options.flat else search_data.irregular_log
        records = search_data.text_log(*shape, options.text) if options.text else generate(*shape)
        with open(directory / "input", "w") as out:
            out.writelines(json.dumps(record, separators=(",", ":")) + "\n" for record in records)
        end_file.write_text(str(end))
    if options.text:
        return search_questions.text_questions(end)
    with open(directory / "input", "rb") as lines:
        lines.seek((directory / "input").stat().st_size // 2)
        lines.readline()
        return search_questions.service_questions(json.loads(lines.readline()), begin, end,
                                                  options.as_lines)


def started_servers(cluster, options):
    yield Lignum("Lignum", cluster, options.binaries, not options.after_pause)
    if options.before:
        yield Lignum("before", cluster, options.before, not options.after_pause)
    if options.victoria_logs:
        yield VictoriaLogs(cluster, options.victoria_logs)
    if options.clickhouse:
        yield ClickHouse(cluster)


def ingest(server, path, options):
    """Returns the CPU seconds."""
    if server.is_loaded:
        return float("nan")
    before = server.cpu_seconds()
    server.load(path, options)
    seconds = server.cpu_seconds() - before
    if isinstance(server, VictoriaLogs) and not options.after_pause:
        server.merge()
    return seconds


def parse_options():
    parser = parser_for(__doc__)
    parser.add_argument("binaries", type=resolved, help="the directory with logd and logctl")
    parser.add_argument("--before", type=resolved,
                        help="the directory with an older logd and logctl")
    parser.add_argument("--victoria-logs", help="the VictoriaLogs binary")
    parser.add_argument("--clickhouse", action="store_true",
                        help="include ClickHouse; needs the Python package chdb")
    parser.add_argument("--records", type=int, default=500_000,
                        help="the number of records to generate")
    parser.add_argument("--streams", type=int, default=1, help="the number of streams")
    parser.add_argument("--days", type=int, default=1, help="the time that the records cover")
    parser.add_argument("--text", nargs="+", type=pathlib.Path,
                        help="repeat these log files, such as Loghub's samples")
    parser.add_argument("--flat", action="store_true",
                        help="give all records the same members, and nest none")
    parser.add_argument("--as-lines", action="store_true",
                        help="push the JSON as lines of Loki, instead of as fields")
    parser.add_argument("--rate", type=float, default=float("inf"),
                        help="ingest this many MB per second")
    parser.add_argument("--after-pause", action="store_true",
                        help="time first searches: leave the newest records uncompressed, "
                             "and restart before each")
    parser.add_argument("--only", default="",
                        help="ask the questions whose title has this regular expression")
    parser.add_argument("--rounds", type=int, default=5, help="how often each question is timed")
    parser.add_argument("--keep", type=resolved,
                        help="keep the data here, for further runs with the same records")
    return parser.parse_args()


def main():
    options = parse_options()
    if options.keep:
        options.keep.mkdir(exist_ok=True)
    with Cluster(options.binaries, parent="/var/tmp", directory=options.keep) as cluster, \
            contextlib.ExitStack() as stack:
        directory = cluster.directory
        questions = prepare_input(directory, options)
        servers = []
        for server in started_servers(cluster, options):
            stack.callback(server.stop)
            servers.append(server)
        print(f"{'CPU milliseconds':<34}" + "".join(f"{server.name:>14}" for server in servers))
        print_row("ingest and compress, seconds",
                  [ingest(server, directory / "input", options) for server in servers])
        results = {title: compare(servers, title, asked if isinstance(asked, list) else [asked],
                                  options)
                   for title, asked in questions.items() if re.search(options.only, title)}
        for kind, is_panel in ("general", False), ("panels", True):
            print_ratios(f"Lignum / each, {kind}",
                         [times for title, (_, times) in results.items()
                          if title.startswith("panel") == is_panel])
        print_row("peak memory, MiB", [server.peak_memory() for server in servers])
        print_row(f"disk for {(directory / 'input').stat().st_size >> 20} MiB, MiB",
                  [bytes_in(server.directory) / 2**20 for server in servers])
    return 0 if all(agree for agree, _ in results.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
