#pragma once

// Copies and compares texts that are usually short, such as the names and values of fields. For up
// to 16 bytes, a call of memcpy() or memcmp() costs more than the work. These functions cover such
// a text with two overlapping words instead, and touch no byte outside of it.

#include <cstddef>
#include <cstring>
#include <string_view>

namespace lignum {

// As memcpy(), but returns the end of the copy. The pointers may be null if `size` is 0.
template <class Byte>
Byte* copy_short(const Byte* from, std::size_t size, Byte* to) {
  static_assert(sizeof(Byte) == 1);
  if (size > 16) {
    std::memcpy(to, from, size);
  } else if (size >= 8) {
    std::memcpy(to, from, 8);
    std::memcpy(to + size - 8, from + size - 8, 8);
  } else if (size >= 4) {
    std::memcpy(to, from, 4);
    std::memcpy(to + size - 4, from + size - 4, 4);
  } else if (size != 0) {
    to[0] = from[0];
    to[size / 2] = from[size / 2];
    to[size - 1] = from[size - 1];
  }
  return to + size;
}

inline char* copy_short(std::string_view text, char* to) {
  return copy_short(text.data(), text.size(), to);
}

[[nodiscard]] inline bool equal_short(std::string_view left, std::string_view right) {
  const std::size_t size = left.size();
  if (size != right.size()) return false;
  const char* const a = left.data();
  const char* const b = right.data();
  if (size > 16) return std::memcmp(a, b, size) == 0;
  if (size >= 8)
    return std::memcmp(a, b, 8) == 0 && std::memcmp(a + size - 8, b + size - 8, 8) == 0;
  if (size >= 4)
    return std::memcmp(a, b, 4) == 0 && std::memcmp(a + size - 4, b + size - 4, 4) == 0;
  return size == 0 || (a[0] == b[0] && a[size / 2] == b[size / 2] && a[size - 1] == b[size - 1]);
}

}  // namespace lignum
