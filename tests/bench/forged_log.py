"""Extends the log of a stopped node with many tiny segments (docs/internals/log_format.md).

What a sealed segment costs at rest depends on its shards and entries, not on its bytes. Each forged
segment therefore stands for a full one of 64 MiB, and a log of a week takes seconds to write.
`logctl verify` accepts the result.
"""

import collections
import ctypes
import struct

BLOCK = 4096
FORMAT_VERSION = 2
ACTIVE_BYTES = 256 << 10
ENTRY_FRAME, BATCH_ENTRY, SEALED = 1, 3, 1
# The sizes of an entry's frame without the payload, and of a sync marker's frame.
ENTRY_FRAME_BYTES, MARKER_FRAME_BYTES = 160, 88

ENVELOPE = struct.Struct("<IIQQQQQ")
HEADER = struct.Struct("<QQQQqqqQ16sIIIIII")
Header = collections.namedtuple(
    "Header", "incarnation index term offset micros earliest latest stream chain shard "
    "count levels payload_bytes payload_crc kind")
MANIFEST = struct.Struct("<5Q")
RECORD = struct.Struct("<Q40sQQ40sQQQ")
Record = collections.namedtuple(
    "Record", "id before file_bytes flags after frames_end footer_at footer_bytes")
POSITION = struct.Struct("<QQ16sq")


class Hash128(ctypes.Structure):
    _fields_ = [("low", ctypes.c_uint64), ("high", ctypes.c_uint64)]


# These libraries are installed wherever Lignum was built.
ISAL_CRC = ctypes.CDLL("libisal.so.2").crc32_iscsi
XXH3 = ctypes.CDLL("libxxhash.so.0").XXH3_128bits
XXH3.restype, XXH3.argtypes = Hash128, [ctypes.c_char_p, ctypes.c_size_t]


def crc32c(data):
    return ~ISAL_CRC(data, len(data), -1) & 0xFFFFFFFF


def chain_after(header):
    return bytes(XXH3(HEADER.pack(*header), HEADER.size))


def padded(data, alignment=BLOCK):
    return data + bytes(-len(data) % alignment)


def checksummed(magic, body):
    return magic + struct.pack("<I", crc32c(body)) + body


def batch_of(value, millis):
    """Returns a Kafka record batch with one record, without the base offset that precedes it."""
    record = b"\0\0\0\1%c%b\0" % (2 * len(value), value)
    body = struct.pack(">hiqqqhii", 0, 0, millis, millis, -1, -1, -1, 1)
    body += bytes([2 * len(record)]) + record
    return struct.pack(">iibI", len(body) + 9, -1, 2, crc32c(body)) + body


def scan(data):
    """Returns the end of a plain segment's frames, and each entry's position, size and header."""
    at, entries = BLOCK, []
    while data[at:at + 4] == b"LLLF":
        size = MARKER_FRAME_BYTES
        if data[at + 8] == ENTRY_FRAME:
            header = Header(*HEADER.unpack_from(data, at + 8 + ENVELOPE.size))
            size = (ENTRY_FRAME_BYTES + header.payload_bytes + 7) & ~7
            entries.append((at, size, header))
        at += size
    return at, entries


class ForgedLog:
    """The uncompressed log of one group. The node applies the new entries when it starts."""

    def __init__(self, directory):
        self.directory = directory
        manifest = (directory / "manifest").read_bytes()
        self.group, self.incarnation, self.truncation, self.next_id, count = MANIFEST.unpack_from(
            manifest, 16)
        self.records = [Record(*RECORD.unpack_from(manifest, 16 + MANIFEST.size + RECORD.size * i))
                        for i in range(count)]
        # The next offset of each shard, by stream ID and shard number.
        self.offsets = {}
        for record in self.records:
            data = self.path_of(record).read_bytes()
            end, entries = scan(data)
            for _, _, self.last in entries:
                if self.last.kind == BATCH_ENTRY:
                    key = self.last.stream, self.last.shard
                    self.offsets[key] = self.last.offset + self.last.count
        self.node, = struct.unpack_from("<Q", data, 32)
        self.seal(data[:end], entries)

    def path_of(self, record):
        return self.directory / f"{record.id:016x}.seg"

    def header_block(self):
        fields = struct.pack("<IIQQQ", FORMAT_VERSION, self.group, self.incarnation,
                             self.records[-1].id, self.node)
        return checksummed(b"LLGS", fields.ljust(BLOCK - 8, b"\0"))

    def footer(self, entries):
        terms, shards = {}, collections.defaultdict(list)
        for at, size, header in entries:
            terms.setdefault(header.term, header.index)
            if header.kind == BATCH_ENTRY:
                shards[header.stream, header.shard].append(
                    struct.pack("<QIIIIq", header.offset, header.count, at, size, header.levels,
                                header.micros))
        counts = len(entries), len(terms), len(shards), sum(map(len, shards.values()))
        return checksummed(b"LLLT", b"".join([
            struct.pack("<QQIIII", self.incarnation, self.records[-1].id, *counts),
            *(struct.pack("<QII", header.index, at, size) for at, size, header in entries),
            *(struct.pack("<QQ", index, term) for term, index in terms.items()),
            *(struct.pack("<QII", *key, len(shards[key])) + b"".join(shards[key])
              for key in sorted(shards))]))

    def seal(self, frames, entries):
        """Writes the active segment with a footer, and lists the next one."""
        footer = self.footer(entries)
        size = self.path_of(self.records[-1]).write_bytes(padded(frames) + padded(footer))
        end = POSITION.pack(self.last.term, self.last.index, chain_after(self.last),
                            self.last.micros)
        self.records[-1] = self.records[-1]._replace(
            file_bytes=size, flags=SEALED, after=end, frames_end=len(frames),
            footer_at=len(padded(frames)), footer_bytes=len(footer))
        self.records.append(
            Record(self.next_id, end, ACTIVE_BYTES, 0, bytes(POSITION.size), 0, 0, 0))
        self.next_id += 1

    def add_segment(self, batches_per_shard=1):
        """Adds a sealed segment that has every shard of the group."""
        millis = self.last.micros // 1000
        batch = batch_of(b"an old line", millis)
        frames, entries, at = [self.header_block()], [], BLOCK
        for key in list(self.offsets) * batches_per_shard:
            offset, last = self.offsets[key], self.last
            self.offsets[key] += 1
            payload = offset.to_bytes(8, "big") + batch
            self.last = Header(self.incarnation, last.index + 1, last.term, offset, last.micros + 1,
                               millis, millis, key[0], chain_after(last), key[1], 1, 1,
                               len(payload), crc32c(payload), BATCH_ENTRY)
            envelope = ENVELOPE.pack(ENTRY_FRAME, 0, self.node, self.records[-1].id, at,
                                     self.truncation, BLOCK)
            head = checksummed(b"LLLF", envelope + HEADER.pack(*self.last))
            frames.append(padded(head + payload, 8))
            entries.append((at, len(frames[-1]), self.last))
            at += len(frames[-1])
        self.seal(b"".join(frames), entries)

    def finish(self):
        """Writes an empty active segment and the manifest."""
        self.path_of(self.records[-1]).write_bytes(self.header_block().ljust(ACTIVE_BYTES, b"\0"))
        body = MANIFEST.pack(self.group, self.incarnation, self.truncation, self.next_id,
                             len(self.records))
        body += b"".join(RECORD.pack(*record) for record in self.records)
        copy = padded(checksummed(b"LLLM", struct.pack("<II", FORMAT_VERSION, len(body)) + body))
        (self.directory / "manifest").write_bytes(2 * copy)
