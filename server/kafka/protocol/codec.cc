#include "server/kafka/protocol/codec.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/payload.h"
#include "storage/format/byte_order.h"

namespace lignum::server::kafka {

namespace {

std::string text_from(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

}  // namespace

std::int32_t Reader::take_varint() {
  std::uint64_t number = 0;
  for (unsigned shift = 0; ok_ && shift < 32; shift += 7) {
    std::int8_t byte = 0;
    (*this)(byte);
    number |= std::uint64_t{static_cast<std::uint8_t>(byte) & 0x7FU} << shift;
    if (byte >= 0 && std::in_range<std::int32_t>(number)) return static_cast<std::int32_t>(number);
  }
  ok_ = false;
  return 0;
}

template <class Fixed>
std::int32_t Reader::take_length() {
  if (flexible_) return take_varint() - 1;
  Fixed length = -1;
  (*this)(length);
  return length;
}

void Reader::tags() {
  const std::int32_t count = take_varint();
  // An empty tag has two bytes, so a large request could otherwise hold the reactor with millions.
  if (!add_elements(count)) return;
  for (std::int32_t left = count; ok_ && left > 0; --left) {
    // The number of the tag, and then its size.
    static_cast<void>(take_varint());
    static_cast<void>(take(take_varint()));
  }
}

std::optional<Bytes> Reader::take(std::int32_t length) {
  if (!ok_ || length == -1) return std::nullopt;
  const auto bytes =
      length < 0 ? std::nullopt : cursor_.read_bytes(static_cast<std::size_t>(length));
  ok_ = bytes.has_value();
  return bytes;
}

bool Reader::add_elements(std::int32_t count) {
  ok_ = ok_ && count >= 0 && static_cast<std::size_t>(count) <= kElementsMax - elements_;
  if (ok_) elements_ += static_cast<std::size_t>(count);
  return ok_;
}

std::optional<std::size_t> Reader::take_count() {
  const std::int32_t count = take_length<std::int32_t>();
  if (count == -1 || !add_elements(count)) return std::nullopt;
  return static_cast<std::size_t>(count);
}

void Reader::operator()(bool& flag) {
  std::int8_t number = 0;
  (*this)(number);
  flag = number != 0;
}

void Reader::operator()(Code& code) {
  std::int16_t number = 0;
  (*this)(number);
  code = Code{number};
}

void Reader::operator()(std::string& text) {
  std::optional<std::string> read;
  (*this)(read);
  text = std::move(read).value_or("");
}

void Reader::operator()(std::optional<std::string>& text) {
  const std::int32_t length = take_length<std::int16_t>();
  // A varint can announce more, but Kafka keeps this limit in the flexible encoding. Names are
  // copied several times, which the memory of a request does not cover.
  if (length > std::numeric_limits<std::int16_t>::max()) ok_ = false;
  const auto bytes = take(length);
  text = bytes ? std::optional(text_from(*bytes)) : std::nullopt;
}

void Reader::operator()(Blob& blob) {
  const std::int32_t length = take_length<std::int32_t>();
  blob.bytes = text_from(take(length).value_or(Bytes()));
}

void Reader::operator()(Records& records) {
  const std::int32_t length = take_length<std::int32_t>();
  const std::size_t at = cursor_.position();
  const auto bytes = take(length);
  if (bytes && !bytes->empty()) records.buffers = {bytes_.slice(at, bytes->size())};
}

std::byte* Writer::extend(std::size_t count) {
  // A response is encoded in one turn and can have millions of fields, and resizing the vector for
  // each would take most of that turn. The spare bytes are limited, because they are zero-filled.
  constexpr std::size_t kSpareBytesMax = 4096;
  const std::size_t at = size_;
  size_ += count;
  if (size_ > bytes_.size()) bytes_.resize(size_ + std::min(size_, kSpareBytesMax));
  return bytes_.data() + at;
}

void Writer::put_varint(std::uint32_t number) {
  for (; number >= 0x80U; number >>= 7U) *extend(1) = static_cast<std::byte>(number | 0x80U);
  *extend(1) = static_cast<std::byte>(number);
}

void Writer::append(std::string_view text) {
  if (!text.empty()) std::memcpy(extend(text.size()), text.data(), text.size());
}

void Writer::operator()(const std::string& text) {
  const auto retained = std::string_view(text).substr(0, std::numeric_limits<std::int16_t>::max());
  put_length(static_cast<std::int16_t>(retained.size()));
  append(retained);
}

void Writer::operator()(const std::optional<std::string>& text) {
  if (text) return (*this)(*text);
  put_length(std::int16_t{-1});
}

void Writer::operator()(const Blob& blob) {
  put_length(static_cast<std::int32_t>(blob.bytes.size()));
  append(blob.bytes);
}

void Writer::operator()(const Records& records) {
  std::size_t bytes = 0;
  for (const Payload& buffer : records.buffers) bytes += buffer.size();
  put_length(static_cast<std::int32_t>(bytes));
  for (const Payload& buffer : records.buffers) inserted_.emplace_back(size_, buffer);
}

std::vector<Payload> Writer::frame() {
  bytes_.resize(size_);
  std::size_t length = bytes_.size() - sizeof(std::int32_t);
  for (const auto& [at, buffer] : inserted_) length += buffer.size();
  store_be<std::int32_t>(bytes_, 0, static_cast<std::int32_t>(length));
  const Payload own(std::move(bytes_));
  std::vector<Payload> buffers;
  std::size_t done = 0;
  for (auto& [at, buffer] : inserted_) {
    if (at > done) buffers.push_back(own.slice(done, at - done));
    done = at;
    buffers.push_back(std::move(buffer));
  }
  if (own.size() > done) buffers.push_back(own.slice(done, own.size() - done));
  return buffers;
}

}  // namespace lignum::server::kafka
