"""Generates the records of the benchmarks. The same arguments give the same records."""

import random
import re
import time

SERVICES = ["checkout", "cart", "search", "auth", "payment", "catalog", "shipping", "mail"]
PATHS = [f"/api/v1/{thing}{action}" for thing in ["cart", "orders", "users", "items", "search",
                                                  "pay"]
         for action in ["", "/list", "/add", "/status"]]
AGENTS = ["Mozilla/5.0 (X11; Linux x86_64) Firefox/128.0", "curl/8.5.0", "okhttp/4.12.0",
          "Mozilla/5.0 (iPhone; CPU iPhone OS 17_5) Safari/604.1"]
MESSAGES = ["request completed", "cache miss for item:{}, loading from database",
            "calling upstream service",
            "request received", "query finished with {} rows", "response written"]
OPTIONAL = [f"{thing}_{part}" for thing in ["order", "cart", "db", "cache", "queue", "retry"]
            for part in ["id", "count", "ms", "size"]]
CUSTOMERS = ["Smith", "Tanaka", "Okafor", "Miller", "Müller", "García", "Nguyễn"]
DAY = 86400


def rfc3339(moment):
    return time.strftime("%Y-%m-%dT%H:%M:%S",
                         time.gmtime(moment)) + f".{int(moment * 1000) % 1000:03}Z"


def service_log(records, streams, begin, end):
    """Yields the records of web services on 40 hosts, with 22 members, and ten per trace."""
    draw = random.Random(1)
    addresses = [".".join(str(draw.randrange(1, 255)) for _ in range(4)) for _ in range(18_000)]
    traces = []
    for number in range(records):
        if len(traces) < 20:
            traces.append([10, {"trace_id": f"{draw.getrandbits(128):032x}",
                                "user_id": draw.randrange(10**6),
                                "path": draw.choice(PATHS), "user_agent": draw.choice(AGENTS),
                                "client_ip": draw.choice(addresses),
                                "tenant": f"tenant-{draw.randrange(200)}"}])
        place = draw.randrange(len(traces))
        trace = traces[place]
        trace[0] -= 1
        if trace[0] == 0:
            del traces[place]
        luck, host, app = draw.random(), draw.randrange(40), draw.randrange(streams)
        level, status = "debug" if luck < 0.25 else "info", 200
        message = draw.choice(MESSAGES).format(draw.randrange(5000))
        if luck < 0.02:
            level, status = "error", draw.choice([500, 502, 503])
            message = f"upstream timeout after {draw.randrange(1000, 3000)} ms: connection refused"
        elif luck < 0.08:
            level, status, message = "warn", draw.choice([404, 429]), "slow request"
        yield {"time": rfc3339(begin + (end - begin) * number / records), "level": level,
               "msg": message,
               "app": f"app{app}", "service": SERVICES[host % 8], "host": f"web{host}",
               "pod": f"app{app}-7d9f-{host % 4}", "region": ["eu-west", "us-east"][host % 2],
               "version": f"2.{app % 7}.0", "thread": f"worker-{draw.randrange(16)}",
               "span_id": f"{draw.getrandbits(64):016x}", "method": "GET" if luck > 0.3 else "POST",
               "status": status, "duration_ms": int(draw.lognormvariate(3, 1)),
               "bytes": draw.randrange(100_000), "load": draw.randrange(400) / 100, **trace[1]}


def irregular_log(records, streams, begin, end):
    """Adds to service_log() what real programs write: 300 kinds of lines, nesting and escapes."""
    draw = random.Random(2)
    # Each logging statement has members of its own.
    statements = [draw.sample(OPTIONAL, draw.randrange(5)) for _ in range(300)]
    for record in service_log(records, streams, begin, end):
        # Some statements are much more frequent than others.
        statement = int(len(statements) * draw.random() ** 2)
        record |= {name: draw.randrange(1000) for name in statements[statement]}
        record["http"] = {"version": "1.1", "response": {"status_code": record["status"],
                                                         "ms": record["duration_ms"]}}
        library = statement % 4
        if library == 0:  # pino
            record["req"] = {"id": draw.randrange(10**6),
                             "headers": {"host": "shop.example.com", "accept": "*/*"}}
        elif library == 1:  # zap
            record["caller"] = f"handlers/{record['service']}.go:{statement}"
            if record["level"] == "error":
                record["stacktrace"] = (f"main.handle\n\t/src/{record['caller']}\n"
                                        "net/http.serve\n\t/go/server.go:2092")
        elif library == 2:  # Python, whose json.dumps() escapes every accent
            record |= {"logger": f"shop.{record['service']}", "customer": draw.choice(CUSTOMERS)}
        else:  # Filebeat
            record |= {"ecs": {"version": "8.0.0"},
                       "agent": {"name": record["host"], "type": "filebeat"}}
        yield record


def text_log(records, streams, begin, end, files):
    """Repeats the lines of these files, 100 of each in turn, with new last digits in numbers."""
    draw = random.Random(1)
    samples = [(file.stem, file.read_text(errors="replace").splitlines()) for file in files]
    for number in range(records):
        turn, place = divmod(number, 100)
        host, lines = samples[turn % len(samples)]
        line = lines[(turn // len(samples) * 100 + place) % len(lines)].strip()
        yield {"time": rfc3339(begin + (end - begin) * number / records),
               "app": f"app{turn % streams}",
               "host": host,
               "msg": re.sub(r"(?<=\d\d)\d{3}\b", lambda _: f"{draw.randrange(1000):03}", line)}
