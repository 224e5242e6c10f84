#pragma once

// Decodes protobuf messages from borrowed bytes.

#include <utility>

namespace lignum {

// Replaces `message` by the content of `bytes`, a contiguous range of bytes or characters. Returns
// false if that is malformed, or too large for protobuf, which takes sizes as `int`.
template <class Message, class Range>
[[nodiscard]] bool parse_proto(Message& message, const Range& bytes) {
  static_assert(sizeof(*bytes.data()) == 1);
  return std::in_range<int>(bytes.size()) &&
         message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

}  // namespace lignum
