"""The questions of search_bench.py, in the languages of Lignum, VictoriaLogs and ClickHouse."""

import collections
import functools

from tests.bench.search_data import rfc3339

# The answers must agree in the numbers of `column`, or else in the number of rows. They are not
# compared if `exact` is false, because the systems define the answer differently.
Question = collections.namedtuple("Question", "lignum logsql sql column exact",
                                  defaults=["n", True])


def counts(query="", **parameters):
    return "counts", {"query": query, **parameters}


def records(query="", **parameters):
    return "records", {"query": query, **parameters}


def count_of(query, logsql, condition):
    return Question(counts(query), f"{logsql} | count() n", f"SELECT count() n WHERE {condition}")


def count_of_regex(regex):
    return count_of(f'msg:~"{regex}"', f'~"{regex}"', f"match(msg, '{regex}')")


def top_of(field, lignum=None):
    return Question(lignum or counts(by=field, limit=10), f"* | top 10 by ({field})",
                    f"SELECT {field}, count() n GROUP BY 1 ORDER BY n DESC LIMIT 10")


def common_questions(word, regex, end, parser=""):
    """Each system treats case as by default: ignoring it costs VictoriaLogs up to tenfold.

    For the answers to agree, `word` and `regex` must have a capital letter, or the messages must
    have none. The peers parse JSON lines while they ingest them. `parser` gives Lignum's patterns
    the same messages.
    """
    has_word = f"hasToken(msg, '{word}')"
    return {
        "count a word in the message": count_of(f"msg:{word}", word, has_word),
        "count a word in any field": count_of(word, word, has_word),
        # Only ClickHouse ends a token at an underscore. It applies the second condition to few
        # rows.
        "count a word, ignoring case": count_of(
            f"msg:{word.lower()}", f"i({word})",
            rf"hasTokenCaseInsensitive(msg, '{word}') AND match(msg, '(?i)\\b{word}\\b')"),
        "search for an absent word": Question(records("nowhere"), "nowhere",
                                              "SELECT * WHERE hasToken(msg, 'nowhere')", None),
        "count a regex with literals": count_of_regex(regex),
        "count a regex without": count_of_regex("[A-Za-z]{4} [0-9]{4} [a-z]{2}[^a-z]"),
        "the newest 100 with a word": Question(records(word, last=100),
                                               f"{word} | last 100 by (_time)",
                                               f"SELECT * WHERE {has_word} "
                                               "ORDER BY time DESC LIMIT 100", None),
        "the newest 1,000: sort": Question(records("| sort -_time | limit 1000"),
                                           "* | sort by (_time desc) limit 1000",
                                           "SELECT * ORDER BY time DESC LIMIT 1000", None),
        "all records with a word": Question(records(word), word, f"SELECT * WHERE {has_word}",
                                            None),
        "count by stream": Question(records("| stats count() by _stream"),
                                    "* | stats by (_stream) count() n",
                                    "SELECT app, count() n GROUP BY 1"),
        "count by host": Question(counts(by="host"), "* | stats by (host) count() n",
                                  "SELECT host, count() n GROUP BY 1"),
        "the last 15 minutes by host": Question(
            counts(by="host", since=rfc3339(end - 900)),
            f"_time:>={rfc3339(end - 900)} | stats by (host) count() n",
            f"SELECT host, count() n WHERE time >= toDateTime({end - 900}) GROUP BY 1"),
        "histogram": Question(counts(by="10m"), "* | stats by (_time:10m) count() n",
                              "SELECT toStartOfTenMinutes(time), count() n GROUP BY 1"),
        "patterns": Question(
            records(f"{parser}| patterns | limit 20"), "* | collapse_nums | top 20 by (_msg)",
            "SELECT replaceRegexpAll(msg, '[0-9]+', '_'), count() n GROUP BY 1 "
            "ORDER BY n DESC LIMIT 20", None, False),
    }


def text_questions(end):
    address = "[0-9]+[.][0-9]+[.][0-9]+[.][0-9]+"
    return common_questions("Exception", "Connection (refused|closed)", end) | {
        "extract, top": Question(
            records('| extract "from <ip> port" | top 10 ip'),
            '* | extract "from <ip> port" | ip:* | top 10 by (ip)',
            "SELECT extract(msg, 'from (.*?) port') ip, count() n WHERE ip != '' "
            "GROUP BY 1 ORDER BY n DESC LIMIT 10"),
        "regexp, count_uniq": Question(
            records(f'| regexp "(?P<ip>{address})" | stats count_uniq(ip) as n'),
            f'* | extract_regexp "(?P<ip>{address})" | count_uniq(ip) n',
            f"SELECT uniqExact(nullIf(extract(msg, '{address}'), '')) n"),
    }


def logql_in(begin, end, query, step):
    # A range of LogQL includes its end, whereas an interval of the others includes its start.
    return "logql", {"query": query, "start": (begin + step) * 10**9 - 10**6,
                     "end": end * 10**9 - 10**6, "step": step}


def nested_questions():
    return {
        "a nested field: filter": count_of("http.response.status_code>=500",
                                           "http.response.status_code:>=500",
                                           "http.response.status_code >= 500"),
        "a nested field: maximum": Question(
            records("| stats max(http.response.ms) as n by method"),
            "* | stats by (method) max(http.response.ms) n",
            "SELECT method, max(http.response.ms) n GROUP BY 1"),
        "an optional field: equality": count_of("db_ms=900", "db_ms:=900", "db_ms = 900"),
        "an optional field": count_of("db_ms>=900", "db_ms:>=900", "db_ms >= 900"),
    }


def panel_questions(sample, begin, end, as_lines):
    """The shapes of queries that Grafana dashboards and their links use."""
    logql, span, trace = functools.partial(logql_in, begin, end), end - begin, sample["trace_id"]
    streams, parser = '{stream=~"app.*"}', " | json" if as_lines else ""
    one_app = f'{{{"service_name" if as_lines else "app"}="{sample["app"]}"}}'

    def find_trace(query):
        return Question(("logql", {"query": query, "start": begin, "end": end, "limit": 1000}),
                        f"trace_id:{trace}",
                        f"SELECT * WHERE trace_id = '{trace}'", None)

    questions = {
        "panel: by severity_text": Question(
            logql(f"sum by (severity_text) (count_over_time({streams} [{span}s]))", span),
            "* | stats by (level) count() n", "SELECT level, count() n GROUP BY 1"),
        "panel: max by": Question(
            logql(f"max by (method) (max_over_time({streams}{parser} | unwrap duration_ms [5m]))",
                  300),
            "* | stats by (_time:5m, method) max(duration_ms) n",
            "SELECT toStartOfFiveMinutes(time), method, max(duration_ms) n GROUP BY 1, 2"),
        "panel: topk": Question(
            logql(
                f'topk(5, sum by (path) (count_over_time({streams}{parser} | method="POST" '
                f'[{span}s])))', span),
            "method:=POST | top 5 by (path)",
            "SELECT path, count() n WHERE method = 'POST' GROUP BY 1 ORDER BY n DESC LIMIT 5"),
        "panel: one app by its label": Question(
            logql(f"sum by (status) (count_over_time({one_app}{parser} [{span}s]))", span),
            f'{{{"service_name" if as_lines else "app"}="{sample["app"]}"}} '
            "| stats by (status) count() n",
            f"SELECT status, count() n WHERE app = '{sample['app']}' GROUP BY 1"),
        "panel: a line filter": Question(
            logql(f'sum(count_over_time({streams} |= "connection refused" [{span}s]))', span),
            '"connection refused" | count() n',
            "SELECT count() n WHERE position(msg, 'connection refused') > 0"),
        "panel: a line filter, any case": Question(
            logql(f'sum(count_over_time({streams} |~ "(?i)timeout|panic" [{span}s]))', span),
            "(i(timeout) OR i(panic)) | count() n",
            "SELECT count() n WHERE match(msg, '(?i)timeout|panic')"),
        # The peers measure only the member msg.
        "panel: bytes": Question(
            logql(f"sum(bytes_over_time({streams} [5m]))", 300),
            "* | stats by (_time:5m) sum_len(_msg) n",
            "SELECT toStartOfFiveMinutes(time), sum(length(msg)) n GROUP BY 1", exact=False),
        "panel: log volume by level": Question(
            logql(f"sum by (level) (count_over_time({streams} [10m]))", 600),
            "* | stats by (_time:10m, level) count() n",
            "SELECT toStartOfTenMinutes(time), level, count() n GROUP BY 1, 2"),
        "panel: a trace by its label": find_trace(f'{streams}{parser} | trace_id="{trace}"'),
    }
    if as_lines:
        questions["panel: a trace by a line filter"] = find_trace(f'{streams} |= "{trace}"')
        questions["panel: a line filter for a member"] = Question(
            logql(f'sum(count_over_time({streams} |= `"status":502` [{span}s]))', span),
            "status:=502 | count() n",
            "SELECT count() n WHERE status = 502")
    return questions


def service_questions(sample, begin, end, as_lines):
    """A value that is a list has the questions of one screen."""
    lines = '{stream=~"app.*"}' + (" | json" if as_lines else "")
    logql = functools.partial(logql_in, begin, end)

    def errors_by_pod(lignum):
        return Question(lignum, "status:>=500 | stats by (pod) count() n",
                        "SELECT pod, count() n WHERE status >= 500 GROUP BY 1")

    def bytes_by_method(lignum):
        return Question(lignum, "* | stats by (_time:5m, method) sum(bytes) n",
                        "SELECT toStartOfFiveMinutes(time), method, sum(bytes) n GROUP BY 1, 2")

    trace = sample["trace_id"]
    return common_questions("timeout", "connection (refused|closed)", end,
                            "| json " if as_lines else "") | {
        "find a trace ID": Question(records(f"trace_id:{trace}"), f"trace_id:{trace}",
                                    f"SELECT * WHERE trace_id = '{trace}'", None),
        "count by level": top_of("level"),
        "errors by pod: count": errors_by_pod(counts("status>=500", by="pod")),
        "errors by pod: pipeline": errors_by_pod(records("status>=500 | stats count() by pod")),
        "errors by pod: where":
        errors_by_pod(records("| where status>=500 | stats count() by pod")),
        "errors by pod: LogQL": errors_by_pod(logql(
            f"sum by (pod) (count_over_time({lines} | status >= 500 [{end - begin}s]))",
            end - begin)),
        "the newest 1,000 errors: LogQL": Question(
            ("logql", {"query": f"{lines} | status >= 500", "start": begin, "end": end,
                       "limit": 1000}),
            "status:>=500 | last 1000 by (_time)",
            "SELECT * WHERE status >= 500 ORDER BY time DESC LIMIT 1000", None),
        "top addresses: pipeline": top_of("client_ip", records("| top 10 client_ip")),
        "top addresses: count": top_of("client_ip"),
        "distinct users by service": Question(
            records("| stats count_uniq(user_id) as n by service"),
            "* | stats by (service) count_uniq(user_id) n",
            "SELECT service, uniqExact(user_id) n GROUP BY 1"),
        "three functions by two fields": Question(
            records("| stats count(), avg(load), max(bytes) as n by path, method"),
            "* | stats by (path, method) count(), avg(load), max(bytes) n",
            "SELECT path, method, count(), avg(load), max(bytes) n GROUP BY 1, 2"),
        "percentiles by path": Question(
            records("| stats p99(duration_ms) by path"),
            "* | stats by (path) quantile(0.99, duration_ms)",
            "SELECT path, quantile(0.99)(duration_ms) GROUP BY 1", None),
        "extract, where, top": Question(
            records('| extract "with <found> rows" | where found>=4000 | top 10 path'),
            '* | extract "with <found> rows" | found:>=4000 | top 10 by (path)',
            "SELECT path, count() n WHERE toUInt32OrZero(extract(msg, 'with (.*?) rows')) >= 4000 "
            "GROUP BY 1 ORDER BY n DESC LIMIT 10"),
        "the 20 slowest": Question(records("| sort -duration_ms | limit 20"),
                                   "* | sort by (duration_ms desc) limit 20",
                                   "SELECT * ORDER BY duration_ms DESC LIMIT 20",
                                   None if as_lines else "duration_ms"),
        "bytes over time: pipeline":
        bytes_by_method(records("| stats sum(bytes) as n by 5m, method")),
        "bytes over time: LogQL": bytes_by_method(logql(
            f"sum by (method) (sum_over_time({lines} | unwrap bytes [5m]))", 300)),
        "the console's first screen": [
            Question(records(reverse="true", limit=500), "* | last 500 by (_time)",
                     "SELECT * ORDER BY time DESC LIMIT 500", None),
            Question(counts(step="10m"), "* | stats by (_time:10m, level) count()",
                     "SELECT toStartOfTenMinutes(time), level, count() GROUP BY 1, 2", None, False),
            top_of("method"), top_of("region"), top_of("status")],
    } | (nested_questions() if "http" in sample else {}) | panel_questions(
        sample, begin, end, as_lines)
