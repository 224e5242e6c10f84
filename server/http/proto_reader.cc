#include "server/http/proto_reader.h"

#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <string_view>

namespace lignum::server::http {

namespace {

// https://protobuf.dev/programming-guides/encoding/#structure. Groups (3 and 4) are no longer used.
enum WireType : std::uint8_t { kVarint = 0, kFixed64 = 1, kLengthDelimited = 2, kFixed32 = 5 };

int clamped(std::size_t size) {
  return static_cast<int>(std::min<std::size_t>(size, std::numeric_limits<int>::max()));
}

}  // namespace

ProtoReader::ProtoReader(std::string_view message)
    : in_(reinterpret_cast<const std::uint8_t*>(message.data()), clamped(message.size())) {}

bool ProtoReader::next() {
  const std::uint32_t tag = in_.ReadTag();
  if (tag == 0) {
    corrupt_ = corrupt_ || !in_.ConsumedEntireMessage();
    return false;
  }
  number_ = 0;
  bytes_ = {};
  field_ = static_cast<int>(tag >> 3U);
  corrupt_ = field_ == 0 || !read_value(tag & 7U);
  return !corrupt_;
}

bool ProtoReader::read_value(std::uint32_t wire_type) {
  if (wire_type == kVarint) return in_.ReadVarint64(&number_);
  if (wire_type == kFixed64) return in_.ReadLittleEndian64(&number_);
  std::uint32_t small = 0;
  if (wire_type == kFixed32) {
    const bool read = in_.ReadLittleEndian32(&small);
    number_ = small;
    return read;
  }
  if (wire_type != kLengthDelimited || !in_.ReadVarint32(&small)) return false;
  if (small == 0) return true;
  const void* data = nullptr;
  int available = 0;
  if (!in_.GetDirectBufferPointer(&data, &available) ||
      small > static_cast<std::uint32_t>(available)) {
    return false;
  }
  bytes_ = {static_cast<const char*>(data), small};
  return in_.Skip(static_cast<int>(small));
}

}  // namespace lignum::server::http
