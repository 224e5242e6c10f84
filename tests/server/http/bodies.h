#pragma once

// Helpers for the decoder tests: build protobuf request bodies and format the decoded records.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"

namespace lignum::server::http {

inline std::string varint(std::uint64_t number) {
  std::string out;
  for (; number > 0x7FU; number >>= 7U) out += static_cast<char>(0x80U | (number & 0x7FU));
  return out + static_cast<char>(number);
}
// Encodes a string or message as protobuf field `number`.
inline std::string field(std::uint64_t number, std::string_view bytes) {
  return varint(number << 3U | 2U) + varint(bytes.size()) + std::string(bytes);
}
inline std::string number_field(std::uint64_t number, std::uint64_t value) {
  return varint(number << 3U) + varint(value);
}
inline std::string fixed_field(std::uint64_t number, std::uint64_t value) {
  std::string out = varint(number << 3U | 1U);
  for (unsigned shift = 0; shift < 64; shift += 8) out += static_cast<char>(value >> shift & 0xFFU);
  return out;
}

inline std::string from_hexadecimal(std::string_view digits) {
  const auto digit = [](char c) {
    return static_cast<unsigned>(c <= '9' ? c - '0' : c - 'a' + 10);
  };
  std::string out;
  for (std::size_t i = 0; i + 1 < digits.size(); i += 2) {
    out += static_cast<char>(digit(digits[i]) << 4U | digit(digits[i + 1]));
  }
  return out;
}

inline std::string value_of(const Record& record) {
  return {reinterpret_cast<const char*>(record.value.data()), record.value.size()};
}
// Returns the fields as "name=value name=value".
inline std::string fields_of(const Record& record) {
  std::string out;
  for (const Field& one : record.fields) {
    out += (out.empty() ? "" : " ") + one.name + '=' + one.value;
  }
  return out;
}

}  // namespace lignum::server::http
