"""A small Kafka client for tests in Python: topics, their settings, listings and single batches.

It shares no code with the node. Each method sends one request and returns Kafka's error codes.
"""

import socket
import ssl
import time

from tests.harness.kafka_wire import Connection, crc32c, one_partition, pack, text

SET, DELETE, APPEND, SUBTRACT = range(4)
TOPIC_SOURCE, DEFAULT_SOURCE = 1, 5


def array(items):
    items = list(items)
    return pack("i", len(items)) + b"".join(items)


def nullable(value):
    return pack("h", -1) if value is None else text(value)


def pairs(settings):
    return array(text(name) + nullable(value) for name, value in settings.items())


def varint(number):
    number = number << 1 ^ number >> 63
    encoded = b""
    while number > 127:
        encoded += bytes([number & 127 | 128])
        number >>= 7
    return encoded + bytes([number])


def sized(data):
    return varint(-1) if data is None else varint(len(data)) + data


def batch_of(value=b"v", keys=(b"k",), ages_ms=None, headers=()):
    """A batch with one record for each key. `ages_ms` dates them back from now."""
    now = int(time.time() * 1000)
    ages_ms = ages_ms or [0] * len(keys)
    records = b""
    for index, (key, age) in enumerate(zip(keys, ages_ms)):
        record = (b"\0" + varint(-age) + varint(index) + sized(key) + sized(value)
                  + varint(len(headers)) + b"".join(sized(name) + sized(data) for name,
                                                    data in headers))
        records += varint(len(record)) + record
    checked = pack("hiqqqhii", 0, len(keys) - 1, now, now - min(ages_ms), -1, -1, -1,
                   len(keys)) + records
    return pack("qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def each(reply):
    """Iterates once for each element of the array that follows in the reply."""
    return range(reply.take("i")[0])


def take_varint(reply):
    number, shift = 0, 0
    while True:
        byte, = reply.read(1)
        number, shift = number | (byte & 127) << shift, shift + 7
        if byte < 128:
            return number >> 1 ^ -(number & 1)


def take_sized(reply):
    size = take_varint(reply)
    return None if size < 0 else reply.read(size)


class Admin(Connection):
    def __init__(self, endpoint, user=None, key=None, authority=None, timeout=30, host="127.0.0.1"):
        """With a user, logs in over TLS; `authority` is the path of the cluster's certificate."""
        opened = socket.create_connection((host, int(endpoint.rpartition(":")[2])), timeout)
        if user:
            opened = ssl.create_default_context(cafile=authority).wrap_socket(
                opened, server_hostname="localhost")
        with opened:
            self.file = opened.makefile("rwb")
        if user:
            self.ask(17, 1, text("PLAIN"))
            token = f"\0{user}\0{key}".encode()
            assert self.ask(36, 0, pack("i", len(token)) + token).take("h") == (0,)

    def create(self, topic, settings, partitions=1, only_check=False):
        """Returns the error and its message."""
        reply = self.ask(19, 1, array([text(topic) + pack("ihi", partitions, 1, 0)
                                       + pairs(settings)]) + pack("i?", 30000, only_check))
        reply.take("i")
        reply.text()
        return reply.take("h")[0], reply.text()

    def delete_by_id(self, topic):
        """Asks for the topic's ID, and deletes that. The name must be shorter than 127 bytes."""
        name = bytes([len(topic) + 1]) + topic.encode()
        metadata = self.ask(3, 12, b"\0\2" + bytes(16) + name + bytes(4)).read()
        topic_id = metadata.partition(name)[2][:16]
        reply = self.ask(20, 6, b"\0\2\0" + topic_id + pack("bib", 0, 30000, 0))
        reply.read(max(reply.take("bibb")[3] - 1, 0) + len(topic_id))
        return reply.take("h")[0]

    def _alter(self, key, topic, body, only_check):
        reply = self.ask(key, 0, array([b"\2" + text(topic) + body]) + pack("?", only_check))
        return reply.take("iih")[2], reply.text()

    def replace(self, topic, settings):
        """AlterConfigs. Returns the error and its message."""
        return self._alter(33, topic, pairs(settings), False)

    def change(self, topic, *changes, only_check=False):
        """IncrementalAlterConfigs with (name, operation, value). Returns like replace()."""
        return self._alter(44, topic, array(text(name) + pack("b", operation) + nullable(value)
                                            for name, operation, value in changes), only_check)

    def settings(self, topic):
        """(value, source) by name; empty after an error."""
        reply = self.ask(32, 1, array([b"\2" + text(topic) + pack("i", -1)]) + b"\0")
        reply.take("iih")
        reply.text()
        reply.take("b")
        reply.text()
        found = {}
        for _ in each(reply):
            name, value = reply.text(), reply.text()
            found[name] = (value, reply.take("?b?i")[1])
        return found

    def own_settings(self, topic):
        """The values that are not reported as defaults."""
        return {name: value for name, (value, source) in self.settings(topic).items()
                if source == TOPIC_SOURCE}

    def metadata(self, topics=None):
        """(error, is internal) by topic. Creates the named topics that are missing."""
        reply = self.ask(3, 1, pack("i", -1) if topics is None else array(map(text, topics)))
        for _ in each(reply):
            reply.take("i"), reply.text(), reply.take("i"), reply.text()
        reply.take("i")
        found = {}
        for _ in each(reply):
            error, name = reply.take("h")[0], reply.text()
            found[name] = (error, reply.take("?")[0])
            for _ in each(reply):
                reply.take("hii")
                for _replicas_then_in_sync in range(2):
                    reply.read(4 * reply.take("i")[0])
        return found

    def log_dirs(self, partitions=None):
        """Bytes by (topic, partition). `partitions` lists the wanted ones by topic."""
        reply = self.ask(35, 1, pack("i", -1) if partitions is None else array(
            text(topic) + array(pack("i", number) for number in numbers)
            for topic, numbers in partitions.items()))
        reply.take("i")
        sizes = {}
        for _ in each(reply):
            error, _ = reply.take("h")[0], reply.text()
            assert error == 0, f"DescribeLogDirs: error {error}"
            for _ in each(reply):
                topic = reply.text()
                for _ in each(reply):
                    partition, size, _lag, _future = reply.take("iqq?")
                    sizes[topic, partition] = size
        return sizes

    def groups(self):
        reply = self.ask(16, 0, b"")
        assert reply.take("h") == (0,)
        return {(reply.text(), reply.text())[0] for _ in each(reply)}

    def committed_topics(self, group):
        """The topics in an OffsetFetch for all offsets of the group."""
        reply = self.ask(9, 2, text(group) + pack("i", -1))
        topics = set()
        for _ in each(reply):
            topics.add(reply.text())
            for _ in each(reply):
                reply.take("iq"), reply.text(), reply.take("h")
        return topics

    def produce(self, topic, batch, partition=0):
        reply = self.ask(0, 3, pack("hhi", -1, -1, 30000) + one_partition(topic, partition)
                         + pack("i", len(batch)) + batch)
        reply.skip_to_partitions()
        return reply.take("ih")[1]

    def fetch(self, topic, partition):
        """(timestamp, key, value, headers) of the uncompressed records in the first MiB."""
        reply = self.ask(1, 4, pack("iiiib", -1, 0, 0, 1 << 20, 0) + one_partition(topic, partition)
                         + pack("qi", 0, 1 << 20))
        reply.take("i")
        reply.skip_to_partitions()
        error = reply.take("ihqqii")[1]
        assert error == 0, f"Fetch of {topic}: error {error}"
        records = []
        while reply.tell() < len(reply.getbuffer()):
            batch = reply.take("qiibIhiqqqhii")
            for _ in range(batch[-1]):
                _length, _attributes, delta, _offset = [take_varint(reply) for _ in range(4)]
                key, value = take_sized(reply), take_sized(reply)
                headers = [(take_sized(reply), take_sized(reply))
                           for _ in range(take_varint(reply))]
                records.append((batch[7] + delta, key, value, headers))
        return records

    def delete_records(self, topic, offset):
        reply = self.ask(21, 0, one_partition(topic, 0) + pack("qi", offset, 30000))
        reply.take("i")
        reply.skip_to_partitions()
        return reply.take("iqh")[2]

    def offsets(self, topic, partition=0):
        """The first offset that is kept, and the next one."""
        found = []
        for earliest_then_latest in (-2, -1):
            reply = self.ask(2, 1, pack("i", -1) + one_partition(topic, partition)
                             + pack("q", earliest_then_latest))
            reply.skip_to_partitions()
            _, error, _, offset = reply.take("ihqq")
            assert error == 0, f"ListOffsets of {topic}: error {error}"
            found.append(offset)
        return tuple(found)


def connect(node, user=None, **options):
    """Returns an Admin that is closed with the cluster. With a User, it logs in over TLS."""
    login = (user.name, user.key, node.ca_file()) if user else ()
    admin = Admin(node.endpoint, *login, host=node.host, **options)
    node.cluster.callback(admin.file.close)
    return admin
