"""Compares three Kafka brokers with three Lignum nodes: acknowledged records/s and p99 latency.

    for artifact in org.apache.kafka:kafka_2.13:4.4.0{,:pom} org.slf4j:slf4j-simple:1.7.36; do
      mvn -q dependency:copy -Dartifact=$artifact -DoutputDirectory=build/kafka
    done
    mvn -q -f build/kafka/kafka_2.13-4.4.0.pom dependency:copy-dependencies -DoutputDirectory=.
    python3 -Bm tests.bench.kafka_comparison_bench build/release/bin --kafka build/kafka

One producer keeps a fixed number of 100-byte records in flight to a new partition with three
replicas. The end offset must equal the number of acknowledged records. The systems alternate, and
results are medians of the rounds. The nodes run only while they are measured. Meanwhile the brokers
are suspended, so that they keep their JIT-compiled code.
"""

import argparse
import collections
import json
import os
import pathlib
import shutil
import signal
import statistics
import sys
import tempfile

from tests.harness import ROOT, free_port, output_of, run, wait_until
from tests.server.kafka.clients.rig import Rig
from tests.server.kafka.clients.toolkit import PATIENCE, write_properties

# The flags of kafka-server-start.sh.
BROKER_FLAGS = ["-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
                "-XX:MaxInlineLevel=15",
                "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent"]
QUIET = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("bin", metavar="programs", type=pathlib.Path,
                        help="the directory of logd and logctl")
    parser.add_argument("--kafka", required=True, help="the directory of Kafka's jars")
    parser.add_argument("--seconds", type=int, default=10, help="of each measurement")
    parser.add_argument("--warm-up", type=int, default=30,
                        help="seconds of load before each measurement")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--in-flight", type=lambda text: list(map(int, text.split(","))),
                        default="64,1024")
    return parser.parse_args()


def java(arguments, *command):
    return ["java", "-cp", f"{arguments.work}:{os.path.abspath(arguments.kafka)}/*", *command]


def start_kafka(rig):
    """Starts three brokers that are also controllers. Returns their addresses and processes."""
    brokers, controllers = ([f"127.0.0.1:{free_port()}" for _ in range(3)] for _ in range(2))
    processes = {}
    for number in range(3):
        settings = write_properties(rig.directory / f"{number}.properties", {
            "process.roles": "broker,controller", "node.id": number,
            "log.dirs": rig.directory / str(number),
            "listeners": f"PLAINTEXT://{brokers[number]},CONTROLLER://{controllers[number]}",
            "controller.listener.names": "CONTROLLER", "log.segment.delete.delay.ms": 1000,
            "controller.quorum.voters": ",".join(f"{i}@{each}"
                                                 for i, each in enumerate(controllers)),
            "socket.send.buffer.bytes": -1, "socket.receive.buffer.bytes": -1,
            "replica.socket.receive.buffer.bytes": -1,
            # A suspension must neither start an election nor fence a broker.
            "controller.quorum.fetch.timeout.ms": 3600_000, "broker.session.timeout.ms": 3600_000})
        output_of(run(*java(rig.arguments, QUIET, "kafka.tools.StorageTool"), "format",
                      "--config", settings, "--cluster-id", "bGlnbnVtLWJlbmNobWFyaw"))
        log = rig.directory / f"{number}.log"
        processes[log] = rig.spawn(*java(rig.arguments, *BROKER_FLAGS, "kafka.Kafka", settings),
                                   log=log)
    for log, process in processes.items():
        wait_until(lambda: "Kafka Server started" in log.read_text() or process.poll(), "broker",
                   PATIENCE)
        assert process.poll() is None, f"a broker did not start:\n{log.read_text()[-3000:]}"
    return ",".join(brokers), processes.values()


def run_java(arguments, in_flight, *target):
    """Returns records/s, the p99 latency in ms, the acknowledged records and the end offset."""
    command = java(arguments, "-Xms1G", "-Xmx1G", QUIET, "ProducerBench", in_flight,
                   arguments.warm_up, arguments.seconds, *target)
    return json.loads(output_of(run(*command, timeout=None)))


def run_native(arguments, in_flight, cluster):
    """Returns like run_java(). It omits the token, which would turn on TLS."""
    (result,) = cluster.logctl_json(
        "-q", "bench", "append", "--stream", "bench", "--size", "100", "--in-flight", in_flight,
        "--warmup", f"{arguments.warm_up}s", "--duration", f"{arguments.seconds}s", "--repeat", "1",
        "--no-baseline", "--verify", login=[], timeout=None)
    (shard,) = cluster.logctl_json("streams", "describe", "bench")[0]["shards"]
    return (result["append"]["records_per_second"], result["append"]["latency_us"]["p99"] / 1000,
            result["verified"]["acknowledged"], shard["end_offset"])


def measure(arguments, bootstrap, brokers, system, client, sync, in_flight):
    """Removes the data afterwards, so that no writeback overlaps the next measurement."""
    for broker in brokers:
        broker.send_signal(signal.SIGCONT if system == "Kafka" else signal.SIGSTOP)
    os.sync()
    if system == "Kafka":
        # A fixed leader keeps each broker in the role that it has warmed up for.
        result = run_java(arguments, in_flight, bootstrap, "fixed",
                          *(["flush.messages=1"] if sync == "yes" else []))
        wait_until(lambda: not any(arguments.work.glob("kafka/*/bench-*")), "topic deletion")
        return result
    with Rig(arguments, "lignum") as rig:
        rig.callback(shutil.rmtree, rig.directory)
        rig.start_nodes(3, "--http", "off", groups=8)  # logd's default
        if client == "Java":
            return run_java(arguments, in_flight, rig.bootstrap, "any")
        return run_native(arguments, in_flight, rig)


def main():
    arguments = parse_arguments()
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit("interrupted"))
    rows = [(*setup, in_flight) for in_flight in arguments.in_flight for setup in [
        ("Kafka", "Java", "no"), ("Kafka", "Java", "yes"), ("Lignum", "Java", "yes"),
        ("Lignum", "native", "yes")]]
    results = collections.defaultdict(list)
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        arguments.work = pathlib.Path(directory)
        output_of(run("javac", "-proc:none", "-cp", f"{arguments.kafka}/*", "-d", directory,
                      ROOT / "tests/bench/ProducerBench.java"))
        with Rig(arguments, "kafka") as rig:
            kafka = start_kafka(rig)
            # These runs only warm up the brokers, with and without flushing.
            for row in rows[:2]:
                measure(arguments, *kafka, *row)
            for row in rows * arguments.rounds:
                rate, p99, acknowledged, end_offset = measure(arguments, *kafka, *row)
                print(*row, f"{rate:,.0f} records/s, p99 {p99:.1f} ms", file=sys.stderr)
                if end_offset != acknowledged:
                    sys.exit(f"{acknowledged} records were acknowledged, but the end offset is "
                             f"{end_offset}")
                results[row].append((rate, p99))
    print("| system | client | sync before acknowledgment | in flight | records/s | range | p99 |")
    print("|---|---|---|--:|--:|--:|--:|")
    for row, rounds in results.items():
        rates, p99s = zip(*rounds)
        print("|", " | ".join(map(str, row)),
              f"| {statistics.median(rates):,.0f} | {min(rates):,.0f} to "
              f"{max(rates):,.0f} | {statistics.median(p99s):.1f} ms |")


if __name__ == "__main__":
    main()
