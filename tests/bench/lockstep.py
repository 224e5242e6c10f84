"""Runs the threads of child processes one at a time with ptrace(2), and reports their system calls.

A thread runs until it sleeps in the kernel. A thread that it wakes meanwhile is held at the end of
its system call. Waiting for the disk does not count as sleeping. So the order of events depends
neither on the speed of the machine nor on its load: no lock is contended, and no wakeups coincide
by chance.
"""

import contextlib
import ctypes
import os
import pathlib
import signal
import struct

from tests.bench.append_rig import threads_of

# From <linux/ptrace.h> and <linux/wait.h>.
SYSCALL, SEIZE, INTERRUPT, GET_SYSCALL_INFO = 24, 0x4206, 0x4207, 0x420E
TRACESYSGOOD, EXITKILL = 1, 1 << 20
SYSCALL_INFO_ENTRY = 1
WALL = 0x40000000

LIBC = ctypes.CDLL(None, use_errno=True)
LIBC.ptrace.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p]


def ptrace(request, thread, address=0, data=0):
    if LIBC.ptrace(request, thread, address, data) < 0:
        raise OSError(ctypes.get_errno(), f"ptrace: {os.strerror(ctypes.get_errno())}")


class Thread:
    """A traced thread. It is held, asleep or gone, except in run() and just after it was woken."""

    def __init__(self, process, number):
        self.process, self.number = process, number
        self.is_held = self.is_gone = False
        self.stat = pathlib.Path(f"/proc/{process.pid}/task/{number}/stat").open("rb", buffering=0)
        ptrace(SEIZE, number, data=TRACESYSGOOD | EXITKILL)
        ptrace(INTERRUPT, number)
        self.wait()

    def name_and_state(self):
        name, _, rest = os.pread(self.stat.fileno(), 64,
                                 0).decode().partition("(")[2].rpartition(") ")
        return name, rest[0]

    def wait(self):
        _, status = os.waitpid(self.number, WALL)
        self.is_held = os.WIFSTOPPED(status)
        self.is_gone = not self.is_held
        # Resuming would discard the signal, and a thread that has crashed would then repeat its
        # fault forever.
        assert self.is_gone or os.WSTOPSIG(status) & 0x7F == signal.SIGTRAP, \
            f"{self.process.args[0]} received signal {os.WSTOPSIG(status)}"

    def can_run(self):
        while not self.is_held and not self.is_gone and (state := self.name_and_state()[1]) != "S":
            if state in "tZ":
                self.wait()
            else:
                # The kernel signals that a thread has stopped, but not that it has fallen asleep.
                signal.sigtimedwait([signal.SIGCHLD], 0.0002)
        return self.is_held

    def run(self):
        """Returns the numbers of the system calls that the thread begins until it sleeps."""
        calls, info = [], ctypes.create_string_buffer(32)
        while self.can_run():
            ptrace(GET_SYSCALL_INFO, self.number, len(info), info)
            stop, call = struct.unpack("B23xQ", info)
            if stop == SYSCALL_INFO_ENTRY:
                calls.append(call)
            self.is_held = False
            ptrace(SYSCALL, self.number)
        return calls


class Lockstep(contextlib.AbstractContextManager):
    """Schedules the threads of some processes. Leaving the `with` block kills the processes."""

    def __init__(self):
        self.threads = {}
        self.signals = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])

    def attach(self, process):
        """Takes over the untraced threads. Raises PermissionError if ptrace is forbidden."""
        threads = self.threads.setdefault(process, {})
        for number in threads_of(process):
            if number not in threads:
                try:
                    threads[number] = Thread(process, number)
                except OSError:
                    if number in threads_of(process):
                        raise

    def next_thread(self):
        """Returns the first thread that can run, in the order in which processes were attached."""
        while True:
            for process, threads in self.threads.items():
                self.attach(process)
                for thread in threads.values():
                    if thread.can_run():
                        return thread
                assert not threads[process.pid].is_gone, f"{process.args[0]} has exited"
            if not signal.sigtimedwait([signal.SIGCHLD], 20):
                raise TimeoutError("all threads have been asleep for 20 s")

    def __exit__(self, *_):
        for process, threads in self.threads.items():
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGKILL)
            # A process cannot be waited for until its tracer has waited for all its other threads.
            for thread in threads.values():
                while thread.number != process.pid and not thread.is_gone:
                    thread.wait()
                thread.stat.close()
        signal.pthread_sigmask(signal.SIG_SETMASK, self.signals)
