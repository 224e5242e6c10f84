#include "net/wire/message_framing.h"

#include <fmt/format.h>
#include <google/protobuf/message_lite.h>

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/wire/buffers.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"

namespace lignum::net {

namespace {

constexpr std::size_t kVersionAt = 4;
constexpr std::size_t kHeaderBytesAt = 8;
constexpr std::size_t kPayloadBytesAt = 12;
constexpr std::size_t kCrcAt = 16;

}  // namespace

void append_message(std::vector<std::byte>& out, const google::protobuf::MessageLite& header,
                    std::span<const Payload> payload, std::optional<std::uint32_t> payload_crc) {
  const std::size_t header_bytes = header.ByteSizeLong();
  std::size_t payload_bytes = 0;
  for (const Payload& slice : payload) payload_bytes += slice.size();
  constexpr std::size_t kMax = std::numeric_limits<std::int32_t>::max();
  CHECK(header_bytes <= kMax && payload_bytes <= kMax);

  const std::size_t at = out.size();
  out.resize(at + kPrefixBytes + header_bytes);
  const std::span<std::byte> message = std::span(out).subspan(at);
  store_le<std::uint32_t>(message, 0, kMessageMagic);
  message[kVersionAt] = std::byte{kMessageVersion};
  store_le<std::uint32_t>(message, kHeaderBytesAt, static_cast<std::uint32_t>(header_bytes));
  store_le<std::uint32_t>(message, kPayloadBytesAt, static_cast<std::uint32_t>(payload_bytes));
  // ByteSizeLong() above has computed and cached the size.
  header.SerializeWithCachedSizesToArray(
      reinterpret_cast<std::uint8_t*>(message.data() + kPrefixBytes));
  std::uint32_t crc = crc32c(Bytes(message).first(kCrcAt));
  crc = crc32c(Bytes(message).subspan(kPrefixBytes), crc);
  if (payload_crc) {
    crc = crc32c_combine(crc, *payload_crc, payload_bytes);
  } else {
    for (const Payload& slice : payload) crc = crc32c(slice.bytes(), crc);
  }
  store_le<std::uint32_t>(message, kCrcAt, crc);
}

std::vector<std::byte> encode_message(const google::protobuf::MessageLite& header,
                                      std::span<const Payload> payload) {
  std::vector<std::byte> out;
  append_message(out, header, payload);
  return out;
}

Result<MessageReader::Lengths> MessageReader::parse_prefix(Bytes prefix) const {
  if (load_le<std::uint32_t>(prefix) != kMessageMagic) {
    return fail(Errc::kProtocol, "not a Lignum message: the magic number is wrong");
  }
  const auto version = std::to_integer<unsigned>(prefix[kVersionAt]);
  if (version != kMessageVersion) {
    return fail(Errc::kUnsupported, fmt::format("unsupported message version {} (expected {})",
                                                version, kMessageVersion));
  }
  const Lengths lengths{.header = load_le<std::uint32_t>(prefix, kHeaderBytesAt),
                        .payload = load_le<std::uint32_t>(prefix, kPayloadBytesAt),
                        .crc = load_le<std::uint32_t>(prefix, kCrcAt)};
  if (lengths.header > limits_.header_bytes_max) {
    return fail(Errc::kTooLarge, fmt::format("message header of {} bytes; at most {} are allowed",
                                             lengths.header, limits_.header_bytes_max));
  }
  if (lengths.total() > limits_.message_bytes_max) {
    return fail(Errc::kTooLarge, fmt::format("message of {} bytes; at most {} are allowed",
                                             lengths.total(), limits_.message_bytes_max));
  }
  return lengths;
}

Result<std::optional<MessageReader::Lengths>> MessageReader::peek() const {
  const Bytes unread = buffer_.unread();
  if (unread.size() < kPrefixBytes) return std::optional<Lengths>();
  TRY_ASSIGN(lengths, parse_prefix(unread.first(kPrefixBytes)));
  const bool due = lengths.total() <= unread.size() || lengths.total() > ReadBuffer::kChunkBytes;
  return due ? std::optional(lengths) : std::nullopt;
}

Result<std::optional<ReceivedMessage>> MessageReader::next() {
  if (!buffer_.await(kPrefixBytes)) return std::optional<ReceivedMessage>();
  const Bytes unread = buffer_.unread();
  TRY_ASSIGN(lengths, parse_prefix(unread.first(kPrefixBytes)));
  if (!buffer_.await(lengths.total())) return std::optional<ReceivedMessage>();

  const Bytes body = unread.subspan(kPrefixBytes, lengths.header + lengths.payload);
  if (crc32c(body, crc32c(unread.first(kCrcAt))) != lengths.crc) {
    return fail(Errc::kCorrupt, "message checksum mismatch");
  }
  ReceivedMessage message{.header = body.first(lengths.header),
                          .payload = buffer_.cut(kPrefixBytes + lengths.header, lengths.payload)};
  buffer_.pop();
  return std::optional(std::move(message));
}

}  // namespace lignum::net
