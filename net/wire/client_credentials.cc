#include "net/wire/client_credentials.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <string_view>

#include "raft/base/check.h"

namespace lignum::net {

KeyHash hash_key(std::string_view key) {
  KeyHash hash{};
  CHECK(EVP_Q_digest(nullptr, "SHA256", nullptr, key.data(), key.size(),
                     reinterpret_cast<unsigned char*>(hash.data()), nullptr) == 1);
  return hash;
}

bool is_same_key(const KeyHash& left, const KeyHash& right) {
  return CRYPTO_memcmp(left.data(), right.data(), left.size()) == 0;
}

}  // namespace lignum::net
