#pragma once

// Client credentials: key hashing, and the timer that closes connections whose key was revoked. A
// key is the random secret with which a user logs in, like an API key.

#include <array>
#include <atomic>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::net {

// The SHA-256 of a user's key, which is stored and compared instead of the key. Keys are 32 random
// bytes and cannot be guessed, so a slow password hash is unnecessary.
using KeyHash = std::array<std::byte, 32>;

[[nodiscard]] KeyHash hash_key(std::string_view key);

// Returns the first bytes of a hash, by which a listing of users identifies a key.
[[nodiscard]] std::string key_fingerprint(const KeyHash& hash);

// Fails with kInvalidArgument unless a key that an administrator has chosen has the form of a
// generated one, and looks random. The message does not quote it.
[[nodiscard]] Result<void> check_chosen_key(std::string_view key);

// Compares in constant time.
[[nodiscard]] bool is_same_key(const KeyHash& left, const KeyHash& right);

// The credentials that a client presented. Users and keys can change, so the credentials are
// verified again for each request.
struct Login {
  std::string user;
  KeyHash key{};
  // Set only by the node: the user that a verified JWT identifies, or for whom the owner of `key`
  // acts as a proxy.
  std::string external_user{};
  // The expiry of that JWT. If it is set, `user` and `key` are unused.
  std::optional<WallTime> jwt_expires{};
  // Shared by the logins whose JWTs one key has signed. It is WallTime::max() until the node stops
  // trusting that key, and the JWTs then count as expired. May be null.
  std::shared_ptr<const std::atomic<WallTime>> jwt_trusted_until{};
};

// The JSON Web Token in a client's hello. The node sets `login` before it accepts the client.
struct PresentedJwt {
  std::string token;
  std::shared_ptr<const Login> login{};
};

// Decides when a connection is closed because its key was revoked: 4 to 8 s after that. Requests
// are refused from the first moment on, and the delay lets those refusals reach the client.
class RevocationTimer {
 public:
  // The connection calls this periodically. It calls `is_revoked` at most once per kCheckEvery.
  // Returns true if the connection must be closed.
  [[nodiscard]] bool expired(MonotonicTime now, const auto& is_revoked) {
    if (now < check_at_) return false;
    check_at_ = now + kCheckEvery;
    const bool before = std::exchange(revoked_, is_revoked());
    return before && revoked_;
  }

 private:
  static constexpr Duration kCheckEvery = 4 * kSecond;

  MonotonicTime check_at_;
  bool revoked_ = false;
};

}  // namespace lignum::net
