"""A few requests of Kafka's protocol, written by hand, to see what no client shows."""

import io
import socket
import struct
import time

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def crc_of_byte(crc):
    for _ in range(8):
        crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ CRC_TABLE[crc & 255 ^ byte]
    return crc ^ 0xFFFFFFFF


def pack(layout, *values):
    return struct.pack(">" + layout, *values)


def text(value):
    return pack("h", len(value)) + value.encode()


def one_partition(topic, partition):
    return pack("i", 1) + text(topic) + pack("ii", 1, partition)


class Reply(io.BytesIO):
    def take(self, layout):
        return struct.unpack(">" + layout, self.read(struct.calcsize(">" + layout)))

    def text(self):
        return self.read(max(self.take("h")[0], 0)).decode()

    def skip_to_partitions(self):
        """For a reply about one topic. Returns the number of its partitions."""
        self.take("i")
        self.text()
        return self.take("i")[0]


class Connection:
    def __init__(self, port, timeout=10):
        with socket.create_connection(("127.0.0.1", port), timeout) as opened:
            self.file = opened.makefile("rwb")

    def send(self, key, version, body):
        request = pack("hhi", key, version, 0) + text("raw") + body
        self.file.write(pack("i", len(request)) + request)
        self.file.flush()

    def receive(self):
        head = self.file.read(8)
        if len(head) < 8:
            raise ConnectionError("the node closed the connection")
        return Reply(self.file.read(struct.unpack(">ii", head)[0] - 4))

    def ask(self, key, version, body):
        self.send(key, version, body)
        return self.receive()

    def stored_batches(self, topic, partition):
        """Codec, number of records, producer id and epoch of each batch."""
        offset, end = 0, 1
        while offset < end:
            reply = self.ask(1, 10, pack("iiiibii", -1, 0, 0, 1 << 20, 0, 0, -1)
                             + one_partition(topic, partition)
                             + pack("iqqii", -1, offset, -1, 1 << 20, 0))
            reply.take("ihi")
            reply.skip_to_partitions()
            _, error, end, _, _, _, _ = reply.take("ihqqqii")
            assert error == 0, f"Fetch: error {error}"
            while reply.tell() < len(reply.getbuffer()):
                batch = Reply(reply.read(reply.take("qi")[1]))
                _, _, _, flags, _, _, _, producer, epoch, _, count = batch.take("ibIhiqqqhii")
                offset += count
                yield CODECS[flags & 7], count, producer, epoch

    def coordinator_port(self, group):
        reply = self.ask(10, 0, text(group))
        error, _ = reply.take("hi")
        reply.text()
        return None if error else reply.take("i")[0]

    def committed(self, group, topic, partitions):
        """The offset of each partition, or None after an error."""
        reply = self.ask(9, 1, text(group) + pack("i", 1) + text(topic)
                         + pack(f"i{partitions}i", partitions, *range(partitions)))
        offsets = []
        for _ in range(reply.skip_to_partitions()):
            offsets.append(reply.take("iq")[1])
            reply.text()
            if reply.take("h")[0]:
                return None
        return offsets

    def append_as_new_producers(self, topic, count):
        """Each of `count` new producers appends one record to partition 0."""
        for _ in range(count):
            self.send(22, 0, pack("hi", -1, 60000))
        for _, error, producer, epoch in [self.receive().take("ihqh") for _ in range(count)]:
            assert error == 0, f"InitProducerId: error {error}"
            now = int(time.time() * 1000)
            record = bytes([14, 0, 0, 0, 1, 2]) + b"x\0"
            checked = pack("hiqqqhii", 0, 0, now, now, producer, epoch, 0, 1) + record
            batch = pack("qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked
            self.send(0, 3, pack("hhi", -1, -1, 10000) + one_partition(topic, 0)
                      + pack("i", len(batch)) + batch)
        for _ in range(count):
            reply = self.receive()
            reply.skip_to_partitions()
            _, error = reply.take("ih")
            assert error == 0, f"Produce: error {error}"
