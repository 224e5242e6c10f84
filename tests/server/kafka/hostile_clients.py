"""Attacks a node with Kafka's protocol while a polite client writes and reads.

    python3 -Bm tests.server.kafka.hostile_clients build/dev/bin

Prints the node's memory and the polite client's times for each attack. Fails if that client meets
an error, or the node exceeds its memory limit.
"""

import gzip
import resource
import socket
import struct
import sys
import threading
import time
from pathlib import Path

from tests.harness import Cluster
from tests.harness.kafka import varint
from tests.harness.kafka_wire import crc32c, text

MIB = 1 << 20
MEMORY_MAX = 1024 * MIB


def batch(values, compressed=False, claimed=None):
    """`claimed` is a wrong count, so that the node decompresses the batch and then refuses it."""
    records = b''
    for number, value in enumerate(values):
        body = b'\0\0' + varint(number) + varint(-1) + varint(len(value)) + value + b'\0'
        records += varint(len(body)) + body
    count = claimed or len(values)
    rest = struct.pack('>hiqqqhii', int(compressed), count - 1, 1, 1, -1, -1, -1, count)
    rest += gzip.compress(records) if compressed else records
    return struct.pack('>qiibI', 0, len(rest) + 9, -1, 2, crc32c(rest)) + rest


def frame(key, version, body):
    body = struct.pack('>hhi', key, version, 1) + text('test') + body
    return struct.pack('>i', len(body)) + body


def produce(topic, *batches):
    parts = b''.join(struct.pack('>ii', 0, len(each)) + each for each in batches)
    head = struct.pack('>hhii', -1, -1, 30000, 1) + text(topic) + struct.pack('>i', len(batches))
    return frame(0, 3, head + parts)


def fetch(topic, offset, wait_ms=500):
    return frame(1, 4, struct.pack('>iiiibi', -1, wait_ms, 1, 50 * MIB, 0, 1) + text(topic) +
                 struct.pack('>iiqi', 1, 0, offset, 50 * MIB))


def connect(port, receive_buffer=None, source='127.0.0.2'):
    """Without users, the source address is the account."""
    connection = socket.socket()
    connection.bind((source, 0))
    if receive_buffer:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
    connection.settimeout(30)
    connection.connect(('127.0.0.1', port))
    return connection


def ask(connection, request):
    connection.sendall(request)
    with connection.makefile('rb') as replies:
        return replies.read(struct.unpack('>i', replies.read(4))[0])


def polite(port, seconds):
    """Returns the sorted times of appending 100 KB and fetching them."""
    record, times = batch([b'p' * 100_000]), []
    with connect(port, source='127.0.0.1') as connection:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            begun = time.monotonic()
            reply = ask(connection, produce('polite', record))
            error, offset = struct.unpack('>hq', reply[-22:-12])
            assert error == 0, f'the polite client got error {error}'
            while not ask(connection, fetch('polite', offset)).endswith(record[21:]):
                assert time.monotonic() < begun + 10, 'the polite client reads nothing'
            times.append(time.monotonic() - begun)
            time.sleep(0.01)
    return sorted(times)


def send_and_stall(port, count, request, receive_buffer=None):
    connections = []
    for _ in range(count):
        connections.append(connect(port, receive_buffer))
        try:
            connections[-1].settimeout(0.3)
            connections[-1].sendall(request)
        except OSError:
            pass  # The node may stop reading, or hang up.
    return connections


def bombs(port):
    request = produce('big', *[batch([bytes(1_000_000)] * 8, compressed=True, claimed=9)] * 2000)
    connections = [connect(port) for _ in range(2)]
    for connection in connections:
        threading.Thread(target=connection.sendall, args=(request,), daemon=True).start()
    return connections


def attacks(port):
    announced = struct.pack('>i', 100 * MIB)
    return {
        'none': list,
        '2,000 idle connections': lambda: send_and_stall(port, 2000, frame(18, 0, b'')),
        '2,000 waiting fetches': lambda: send_and_stall(port, 2000, fetch('idle', 0) * 20),
        '1,000 announce 100 MiB': lambda: send_and_stall(port, 1000, announced + bytes(1000)),
        '20 send 90 of 100 MiB': lambda: send_and_stall(port, 20, announced + bytes(90 * MIB)),
        '1,000 readers take nothing':
            lambda: send_and_stall(port, 1000, fetch('big', 0) * 50, 4096),
        '4,000 gzip bombs of 8 MB': lambda: bombs(port),
    }


def peak_memory(process):
    """Returns the highest resident size since the last call."""
    proc = Path(f'/proc/{process.pid}')
    line = next(each for each in (proc / 'status').read_text().splitlines() if 'VmHWM' in each)
    (proc / 'clear_refs').write_text('5')
    return int(line.split()[1]) * 1024


def run(process, port):
    with connect(port) as connection:
        names = b''.join(map(text, ['polite', 'big', 'idle']))
        ask(connection, frame(3, 1, struct.pack('>i', 3) + names))
        large = produce('big', batch([b'b' * 1000] * 500))
        for _ in range(100):
            ask(connection, large)
    for name, attack in attacks(port).items():
        connections = attack()
        times = polite(port, 2)
        memory = peak_memory(process)
        print(f'{name:28} {memory // MIB:5} MiB   median {times[len(times) // 2] * 1000:6.1f} ms'
              f'   slowest {times[-1] * 1000:6.1f} ms', flush=True)
        assert memory < MEMORY_MAX, 'the node uses too much memory'
        for connection in connections:
            connection.close()
        # The node frees the memory of this attack before the next one is measured.
        time.sleep(1.5)
        peak_memory(process)


def main():
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with Cluster(sys.argv[1]) as cluster:
        # Without the variable, only root may write to clear_refs.
        node = cluster.start_node('--http', 'off', '--groups', '2', '--limits-memory', '512MiB',
                                  env={'LIGNUM_CORE_DUMPS': '1'})
        run(node.process, node.port)


if __name__ == '__main__':
    main()
