"""Runs real Kafka clients against real nodes. See README.md."""

import argparse
import pathlib
import shutil
import sys
import tempfile

from tests.harness import ROOT
from tests.server.kafka.clients import (basics, compaction, consumer_protocol, erasing, faults,
                                        growing, migration, programs, usage)
from tests.server.kafka.clients.rig import CLIENTS, HERE, Rig

SCENARIOS = {scenario.__name__.replace("_", "-"): scenario for scenario in (
    basics.one_node, basics.three_nodes, basics.five_nodes, faults.leader_kills,
    faults.coordinator, faults.forgotten, consumer_protocol.consumer_protocol, erasing.erased,
    compaction.compacted, growing.growth, programs.programs, migration.migration, usage.tools,
    usage.rsyslog, usage.logins, usage.messages)}


def absolute(path):
    return pathlib.Path(path).resolve()


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin", type=absolute, help="directory with logd, logctl and jepsen")
    parser.add_argument("scenarios", nargs="*", metavar="scenario",
                        help=f"default: all of {', '.join(SCENARIOS)}")
    parser.add_argument("--clients", type=absolute, default=ROOT / "build/kafka-clients",
                        help="directory that install.sh has filled")
    parser.add_argument("--only", action="append", choices=CLIENTS, help="run only this client")
    parser.add_argument("--seconds", type=int, default=60, help="how long `programs` kills leaders")
    parser.add_argument("--karapace", type=lambda path: pathlib.Path(path).absolute(),
                        metavar="PYTHON",
                        help="for `programs`: a Python interpreter that has Karapace installed")
    parser.add_argument("--keep", action="store_true", help="keep logs and data after a success")
    arguments = parser.parse_args()
    if unknown := set(arguments.scenarios) - SCENARIOS.keys():
        parser.error(f"unknown scenario: {', '.join(unknown)}")
    if not (arguments.clients / "go-driver").exists():
        parser.error(f"no clients in {arguments.clients}; run {HERE / 'install.sh'}")
    return arguments


def main():
    sys.stdout.reconfigure(line_buffering=True)
    arguments = parse_arguments()
    arguments.work = absolute(tempfile.mkdtemp(prefix="kafka-clients-"))
    failures = 0
    for name in arguments.scenarios or SCENARIOS:
        print(f"== {name}")
        with Rig(arguments, name) as rig, rig.case(name):
            SCENARIOS[name](rig)
        failures += rig.failures
    if failures or arguments.keep:
        print(f"{failures} failures. Logs and data are in {arguments.work}")
    else:
        shutil.rmtree(arguments.work)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
