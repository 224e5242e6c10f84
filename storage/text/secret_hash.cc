#include "storage/text/secret_hash.h"

#include <xxhash.h>

#include <cstdint>
#include <random>
#include <string_view>

#include "raft/base/random.h"

namespace lignum {

SecretHash::SecretHash() {
  static const Secret kSecret = [] {
    std::random_device device;
    Random random(std::uniform_int_distribution<std::uint64_t>{}(device));
    Secret secret{};
    for (std::uint64_t& word : secret) word = random.next();
    return secret;
  }();
  secret_ = &kSecret;
}

std::uint64_t SecretHash::hash_long(std::string_view text) const {
  return XXH3_64bits_withSecret(text.data(), text.size(), secret_->data(), sizeof(Secret));
}

}  // namespace lignum
