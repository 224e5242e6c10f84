#include "net/wire/message.h"

#include <fmt/format.h>
#include <google/protobuf/message_lite.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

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
// Growth factor of the buffer for a large message. About a third of the bytes are copied once.
constexpr std::size_t kGrowth = 4;
// Faster growth up to one MiB, because each step copies the received bytes and most batches are
// smaller than that.
constexpr std::size_t kFastGrowth = 16;
constexpr std::size_t kFastGrowthMax = std::size_t{1} << 20;

}  // namespace

void append_message(std::vector<std::byte>& out, const google::protobuf::MessageLite& header,
                    std::span<const Payload> payload) {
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
  for (const Payload& slice : payload) crc = crc32c(slice.bytes(), crc);
  store_le<std::uint32_t>(message, kCrcAt, crc);
}

std::vector<std::byte> encode_message(const google::protobuf::MessageLite& header,
                                      std::span<const Payload> payload) {
  std::vector<std::byte> out;
  append_message(out, header, payload);
  return out;
}

std::size_t MessageReader::chunk_bytes() const {
  return std::min(chunk_, limits_.message_bytes_max);
}

std::span<std::byte> MessageReader::prepare() {
  if (at_boundary() && buffer_ && !shared_) begin_ = end_ = 0;
  if (wanted_ > std::max(chunk_bytes(), filled())) {
    // Grow with the bytes received, not to the size that the prefix announces. Even unused memory
    // costs something if the kernel uses huge pages or limits committed memory.
    if (end_ == capacity_) {
      const std::size_t fast = std::min(kFastGrowth * filled(), kFastGrowthMax);
      relocate(std::min(wanted_, std::max({fast, kGrowth * filled(), chunk_bytes(), proven_})));
    }
    // Do not read bytes of the next message: this buffer becomes the payload.
    return {buffer_.get() + end_, std::min(capacity_ - end_, wanted_ - filled())};
  }
  const std::size_t missing = wanted_ > filled() ? wanted_ - filled() : 1;
  const std::size_t room = capacity_ - end_;
  // The chunk is nearly full and holds only a small part of a message. Moving that part is cheaper
  // than many short reads.
  const bool cramped = room < chunk_bytes() / 4 && filled() < chunk_bytes() / 4;
  // After a large message, read only the beginning of the next one, so that the rest can be read
  // directly into its own buffer.
  const bool head_only = at_boundary() && proven_ > chunk_bytes();
  // A buffer that grew for a large header may contain more complete messages than fit into one
  // chunk.
  const std::size_t waiting = filled() < chunk_bytes() ? 0 : filled();
  if (room < missing || cramped) {
    relocate(head_only ? kFirstChunkBytes : waiting + chunk_bytes());
  }
  return {buffer_.get() + end_, capacity_ - end_};
}

void MessageReader::commit(std::size_t n) {
  end_ += n;
  CHECK(end_ <= capacity_);
  // The buffer was too small for the available bytes.
  if (end_ == capacity_) chunk_ = std::min(kGrowth * chunk_, kChunkBytes);
}

Result<MessageReader::Lengths> MessageReader::parse_prefix(Bytes prefix) const {
  if (load_le<std::uint32_t>(prefix) != kMessageMagic) {
    return fail(Errc::kProtocol, "not a Lignum message: the magic number is wrong");
  }
  const auto version = std::to_integer<unsigned>(prefix[kVersionAt]);
  if (version != kMessageVersion) {
    return fail(Errc::kUnsupported,
                fmt::format("message version {}; this side speaks {}", version, kMessageVersion));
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

Result<std::optional<ReceivedMessage>> MessageReader::next() {
  wanted_ = kPrefixBytes;
  if (filled() < kPrefixBytes) return std::optional<ReceivedMessage>();
  const Bytes unread(buffer_.get() + begin_, filled());
  TRY_ASSIGN(lengths, parse_prefix(unread.first(kPrefixBytes)));
  wanted_ = lengths.total();
  if (unread.size() < wanted_) return std::optional<ReceivedMessage>();

  const Bytes body = unread.subspan(kPrefixBytes, lengths.header + lengths.payload);
  if (crc32c(body, crc32c(unread.first(kCrcAt))) != lengths.crc) {
    return fail(Errc::kCorrupt, "a message failed its checksum");
  }
  ReceivedMessage message{
      .header = body.first(lengths.header),
      .payload = cut_payload(begin_ + kPrefixBytes + lengths.header, lengths.payload)};
  begin_ += wanted_;
  proven_ = wanted_;
  wanted_ = kPrefixBytes;
  return std::optional(std::move(message));
}

Payload MessageReader::cut_payload(std::size_t at, std::size_t bytes) {
  if (bytes == 0) return {};
  const std::span view(buffer_.get() + at, bytes);
  // A slice keeps the whole buffer alive, so copy small payloads.
  if (bytes < kCopyMax || bytes < capacity_ / 4) return Payload::copy_of(view);
  shared_ = true;
  return Payload::cut_from(buffer_, view);
}

void MessageReader::release() {
  CHECK(at_boundary());
  buffer_.reset();
  shared_ = false;
  capacity_ = begin_ = end_ = proven_ = 0;
  chunk_ = kFirstChunkBytes;
}

void MessageReader::relocate(std::size_t bytes) {
  const Bytes unread(buffer_.get() + begin_, filled());
  CHECK(unread.size() <= bytes);
  if (!shared_ && capacity_ >= bytes && capacity_ <= kChunkBytes) {
    std::memmove(buffer_.get(), unread.data(), unread.size());
  } else {
    auto fresh = std::make_shared_for_overwrite<std::byte[]>(bytes);
    std::ranges::copy(unread, fresh.get());
    buffer_ = std::move(fresh);
    capacity_ = bytes;
    shared_ = false;
  }
  end_ = unread.size();
  begin_ = 0;
}

}  // namespace lignum::net
