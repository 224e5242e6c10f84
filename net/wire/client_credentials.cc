#include "net/wire/client_credentials.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <algorithm>
#include <cctype>
#include <cstddef>
#include <set>
#include <string>
#include <string_view>

#include "raft/base/check.h"
#include "raft/base/error.h"

namespace lignum::net {

KeyHash hash_key(std::string_view key) {
  KeyHash hash{};
  CHECK(EVP_Q_digest(nullptr, "SHA256", nullptr, key.data(), key.size(),
                     reinterpret_cast<unsigned char*>(hash.data()), nullptr) == 1);
  return hash;
}

std::string key_fingerprint(const KeyHash& hash) {
  constexpr std::size_t kBytes = 8;
  return {reinterpret_cast<const char*>(hash.data()), kBytes};
}

Result<void> check_chosen_key(std::string_view key) {
  constexpr std::string_view kPrefix = "lgn_";
  constexpr std::size_t kCharacters = 43;
  // Repeated words, padding and runs such as "abcd" have few distinct steps between neighboring
  // characters. Random hexadecimal digits have about 25.
  constexpr std::size_t kStepsMin = 14;
  const auto is_allowed = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '-' || c == '_';
  };
  std::string problem = "a key must be 'lgn_' and 43 letters, digits, '-' or '_'";
  if (key.starts_with(kPrefix) && key.size() == kPrefix.size() + kCharacters &&
      std::ranges::all_of(key, is_allowed)) {
    std::set<int> steps;
    for (std::size_t i = kPrefix.size() + 1; i < key.size(); ++i) steps.insert(key[i] - key[i - 1]);
    if (steps.size() >= kStepsMin) return {};
    problem = "the key is too regular to be random";
  }
  return fail(Errc::kInvalidArgument,
              problem + "; generate one with: echo lgn_$(openssl rand -hex 22 | cut -c -43)");
}

bool is_same_key(const KeyHash& left, const KeyHash& right) {
  return CRYPTO_memcmp(left.data(), right.data(), left.size()) == 0;
}

}  // namespace lignum::net
