"""A tunnel out of a network namespace, for operations_test.py.

    unshare -rn python3 tunnel.py PORT PATH COMMAND...
"""

import contextlib
import fcntl
import socket
import struct
import subprocess
import sys
import threading


def relay(listener, family, target):
    """Connects every client of the listener to the target, as `ssh -L` does."""
    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
        source.close()

    def accept():
        with contextlib.suppress(OSError):
            while True:
                near, far = listener.accept()[0], socket.socket(family)
                far.connect(target)
                for ends in (near, far), (far, near):
                    threading.Thread(target=copy, args=ends, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def run_in_tunnel(port, path, *command):
    """Runs in a new network namespace, whose only open port leads to the Unix socket `path`."""
    set_flags, up = 0x8914, 1
    fcntl.ioctl(socket.socket(), set_flags, struct.pack("16sh22x", b"lo", up))
    relay(socket.create_server(("127.0.0.1", int(port))), socket.AF_UNIX, path)
    return subprocess.run(command, check=False).returncode


if __name__ == "__main__":
    sys.exit(run_in_tunnel(*sys.argv[1:]))
