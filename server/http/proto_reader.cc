#include "server/http/proto_reader.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <limits>
#include <string>
#include <string_view>

namespace lignum::server::http {

namespace {

unsigned byte_at(std::string_view text, std::size_t at) {
  return at < text.size() ? static_cast<unsigned char>(text[at]) : 0U;
}

// The bytes of the UTF-8 character at the front of `text`, which is not ASCII. 0 if it is invalid
// (RFC 3629, section 4).
std::size_t character_bytes(std::string_view text) {
  const unsigned first = byte_at(text, 0);
  if (first < 0xC2U || first > 0xF4U) return 0;
  const std::size_t bytes = first >= 0xF0U ? 4 : first >= 0xE0U ? 3 : 2;
  for (std::size_t i = 1; i < bytes; ++i) {
    if ((byte_at(text, i) & 0xC0U) != 0x80U) return 0;
  }
  const unsigned second = byte_at(text, 1);
  const bool overlong = (first == 0xE0U && second < 0xA0U) || (first == 0xF0U && second < 0x90U);
  const bool surrogate = first == 0xEDU && second > 0x9FU;
  const bool too_high = first == 0xF4U && second > 0x8FU;
  return overlong || surrogate || too_high ? 0 : bytes;
}

void append_escaped(char character, std::string& out) {
  if (character == '"' || character == '\\') {
    out += '\\';
    out += character;
  } else if (character == '\n') {
    out += "\\n";
  } else if (character == '\t') {
    out += "\\t";
  } else {
    fmt::format_to(std::back_inserter(out), "\\u{:04x}", static_cast<unsigned char>(character));
  }
}

// Characters that a JSON string has as they are.
bool is_plain(char character) {
  return character >= ' ' && character < '\x7F' && character != '"' && character != '\\';
}

}  // namespace

void append_json(std::string_view text, std::string& out) {
  out += '"';
  while (!text.empty()) {
    const auto plain =
        static_cast<std::size_t>(std::ranges::find_if_not(text, is_plain) - text.begin());
    out += text.substr(0, plain);
    text.remove_prefix(plain);
    if (text.empty()) break;
    if (static_cast<unsigned char>(text.front()) < 0x80U) {
      append_escaped(text.front(), out);
      text.remove_prefix(1);
      continue;
    }
    const std::size_t bytes = character_bytes(text);
    out += bytes == 0 ? std::string_view("\xEF\xBF\xBD") : text.substr(0, bytes);
    text.remove_prefix(std::max<std::size_t>(bytes, 1));
  }
  out += '"';
}

std::string base64(std::string_view bytes) {
  constexpr std::string_view kDigits =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
  std::string out;
  out.reserve((bytes.size() + 2) / 3 * 4);
  for (std::size_t i = 0; i < bytes.size(); i += 3) {
    const std::uint32_t group =
        byte_at(bytes, i) << 16U | byte_at(bytes, i + 1) << 8U | byte_at(bytes, i + 2);
    const std::size_t digits = std::min<std::size_t>(bytes.size() - i, 3) + 1;
    for (std::size_t digit = 0; digit < 4; ++digit) {
      out += digit < digits ? kDigits[group >> (18 - 6 * digit) & 63U] : '=';
    }
  }
  return out;
}

std::string hexadecimal(std::string_view bytes) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string out;
  out.reserve(2 * bytes.size());
  for (const char c : bytes) {
    out += kDigits[static_cast<unsigned char>(c) >> 4U];
    out += kDigits[static_cast<unsigned char>(c) & 15U];
  }
  return out;
}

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
