"""Runs commands, inspects processes, and waits for conditions."""

import collections
import contextlib
import inspect
import json
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import time

# The exit code with which a test tells ctest that it was skipped.
SKIPPED = 77


def wait_until(condition, what=None, seconds=60):
    """Calls `condition` until its result is true, and returns that result.

    After `seconds`, raises an AssertionError with `what`, which is a text or a function that
    returns one, or else with the source of the condition. Exceptions of the condition propagate.
    """
    __tracebackhide__ = True
    began = called = time.monotonic()
    while not (result := condition()):
        now = time.monotonic()
        if now - began > seconds:
            what = what() if callable(what) else what or _source_of(condition)
            raise AssertionError(f"timed out after {seconds} s: {what} (last result: {result!r})")
        # A condition that starts a process is called less often than one that reads a file, so that
        # it leaves the CPU to the other tests. In both cases, a short wait ends promptly.
        pause_max = min(max(8 * (now - called), 0.03), 0.25)
        time.sleep(min(0.005 + (now - began) / 2, pause_max))
        called = time.monotonic()
    return result


def _source_of(function):
    try:
        return inspect.getsource(function).strip()
    except (OSError, TypeError):
        return repr(function)


def environment(changes):
    """Returns this process's environment with `changes`. The value None removes a variable."""
    merged = os.environ | (changes or {})
    return {name: str(value) for name, value in merged.items() if value is not None}


def run(*command, stdin="", env=None, timeout=120, text=True, **options):
    """Runs a command to its end, and returns the CompletedProcess whatever its exit code.

    `stdin` is the input; with text=False, it and the outputs are bytes. `env` has changes to the
    environment. The other options are those of subprocess.run().
    """
    return subprocess.run(list(map(str, command)), input=stdin if text else stdin or b"", text=text,
                          env=environment(env), timeout=timeout, check=False,
                          **{"stdout": subprocess.PIPE, "stderr": subprocess.PIPE} | options)


def describe(done):
    """Returns the command, the exit code and the end of the output of a CompletedProcess."""
    outputs = "".join(str(each[-3000:]) for each in (done.stdout, done.stderr) if each)
    return f"{shlex.join(done.args)[:1000]}: exit code {done.returncode}\n{outputs}"


def output_of(done):
    """Returns the standard output of a CompletedProcess, which must have succeeded."""
    __tracebackhide__ = True
    assert done.returncode == 0, describe(done)
    return done.stdout


def json_lines(text):
    return [json.loads(line) for line in text.splitlines()]


def find_program(*names):
    """Returns the path of the first of these programs that is installed, or None."""
    path = os.environ["PATH"] + ":/usr/sbin:/sbin"
    return next(filter(None, (shutil.which(name, path=path) for name in names)), None)


def missing(*needed):
    """Returns a reason to skip a test, or "" if each name is a program and each Path exists."""
    absent = [str(each) for each in needed
              if not (each.exists() if isinstance(each, pathlib.Path) else find_program(each))]
    return f"not installed: {', '.join(absent)}" if absent else ""


def freeze(process):
    """Sends SIGSTOP to a Popen, and waits until all its threads have stopped.

    They run on until the one that receives the signal is scheduled. On a busy machine, that is long
    enough for a node to acknowledge an entry.
    """
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


def thread_names(process):
    """Returns how many threads of a Popen have each name."""
    names = collections.Counter()
    for task in pathlib.Path(f"/proc/{process.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            names[(task / "comm").read_text().strip()] += 1
    return names


def cpu_seconds(process):
    """Returns the CPU time of all threads of a running Popen."""
    tasks = pathlib.Path(f"/proc/{process.pid}/task")
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks.iterdir()) / 1e9
