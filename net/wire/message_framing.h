#pragma once

// The framing of Lignum's native protocol, used by clients and nodes. A message is a fixed prefix,
// a protobuf header and a raw payload (docs/internals/wire_protocol.md).
//
//     magic u32 | version u8 | 0 0 0 | header length u32 | payload length u32 | CRC-32C u32
//     header (protobuf: wire::Request or wire::Response)
//     payload (record batches, back to back; never inside the protobuf)
//
// Little-endian. The CRC covers the first 16 bytes of the prefix, the header and the payload.
// Lengths are checked against the limits before memory is allocated. Uses no sockets.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "net/wire/buffers.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace google::protobuf {
class MessageLite;
}

namespace lignum::net {

// The version of the wire protocol (docs/internals/wire_protocol.md). The client sends it in its
// hello (the first message of a connection), and the server refuses other versions.

inline constexpr std::uint32_t kProtocolVersion = 1;

inline constexpr std::uint32_t kMessageMagic = 0x4D4E474C;  // "LGNM"
inline constexpr std::uint8_t kMessageVersion = 1;
inline constexpr std::size_t kPrefixBytes = 20;

// Limits for the shards of a BulkRequest and the ranges of a WatchRequest (net/proto/client.proto).
// These requests address many shards at once; the limits ensure that they and their replies fit
// into a header.
inline constexpr std::size_t kBulkShardsMax = 1024;
inline constexpr std::size_t kWatchRangesMax = 256;

struct MessageLimits {
  std::size_t header_bytes_max = std::size_t{256} << 10;
  // Size of prefix, header and payload together.
  std::size_t message_bytes_max = std::size_t{16} << 20;

  // The limits before the handshake. A hello has less than 200 bytes.
  [[nodiscard]] static constexpr MessageLimits before_handshake() {
    return {.header_bytes_max = 1024, .message_bytes_max = 1024};
  }
};

// Appends prefix and header of a message to `out`. The caller must send the slices of `payload`
// after them. The lengths must fit into 31 bits (CHECKed). If the caller passes `payload_crc`, the
// CRC-32C of all slices together, they are not read.
void append_message(std::vector<std::byte>& out, const google::protobuf::MessageLite& header,
                    std::span<const Payload> payload,
                    std::optional<std::uint32_t> payload_crc = std::nullopt);
// Like append_message(), but returns a new buffer.
[[nodiscard]] std::vector<std::byte> encode_message(const google::protobuf::MessageLite& header,
                                                    std::span<const Payload> payload);

struct ReceivedMessage {
  // Points into the reader: valid until the next prepare() or release(), or until the reader is
  // destroyed.
  Bytes header;
  // Owns its bytes, or shares them with the reader. May be kept.
  Payload payload;
};

// Splits a byte stream into messages. Owned by one connection; used by one thread. Usage: read into
// prepare(), call commit(n), then call next() until it returns nothing. An error is final. If the
// owner reads more while complete messages are waiting, no message is lost, but the buffer grows.
class MessageReader {
 public:
  struct Lengths {
    std::size_t header = 0;
    std::size_t payload = 0;
    std::uint32_t crc = 0;
    [[nodiscard]] std::size_t total() const { return kPrefixBytes + header + payload; }
  };

  explicit MessageReader(MessageLimits limits)
      : limits_(limits), buffer_(kPrefixBytes, limits.message_bytes_max) {}

  // Called after the handshake.
  void set_limits(MessageLimits limits) {
    limits_ = limits;
    buffer_.set_message_bytes_max(limits.message_bytes_max);
  }

  // Returns the next complete message, or nothing if there is none yet. kProtocol, kUnsupported
  // (version), kTooLarge or kCorrupt (CRC); after an error the stream cannot be read any further.
  [[nodiscard]] Result<std::optional<ReceivedMessage>> next();
  // Returns the lengths in the prefix of the next message without consuming it, if the message is
  // complete or is large enough to need a buffer of its own. That buffer is allocated only after
  // next() was called. Errors as next().
  [[nodiscard]] Result<std::optional<Lengths>> peek() const;
  // True if no part of the next message has been read.
  [[nodiscard]] bool at_boundary() const { return buffer_.empty(); }

  // These forward to the ReadBuffer. prepare() returns space to read into, and commit() reports
  // that `n` bytes of it were filled. The others report or free buffer memory.
  [[nodiscard]] std::span<std::byte> prepare() { return buffer_.prepare(); }
  void commit(std::size_t n) { buffer_.commit(n); }
  [[nodiscard]] std::size_t large_message() const { return buffer_.large_message(); }
  void trim() { buffer_.trim(); }
  [[nodiscard]] std::size_t chunk_capacity() const { return buffer_.chunk_capacity(); }
  void release() { buffer_.release(); }
  [[nodiscard]] bool holds_buffer() const { return buffer_.holds_buffer(); }
  [[nodiscard]] std::size_t capacity() const { return buffer_.capacity(); }

 private:
  [[nodiscard]] Result<Lengths> parse_prefix(Bytes prefix) const;

  MessageLimits limits_;
  ReadBuffer buffer_;
};

}  // namespace lignum::net
