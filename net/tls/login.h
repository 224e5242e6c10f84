#pragma once

#include <array>
#include <cstddef>
#include <string>
#include <string_view>

namespace lignum::net {

// What is stored and compared in place of a user's key: its SHA-256. Keys are 32 random bytes, so
// nobody can guess them, and a slow hash would add nothing.
using KeyHash = std::array<std::byte, 32>;

[[nodiscard]] KeyHash hash_key(std::string_view key);

// Compares in a time that does not depend on the bytes.
[[nodiscard]] bool is_same_key(const KeyHash& left, const KeyHash& right);

// Who a client says it is. Users and their keys change, so this is compared with them for each
// request.
struct Login {
  std::string user;
  KeyHash key{};
};

}  // namespace lignum::net
