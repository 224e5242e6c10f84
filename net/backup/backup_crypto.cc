#include "net/backup/backup_crypto.h"

#include <openssl/evp.h>
#include <openssl/types.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "net/proto/backup.pb.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/yield_point.h"
#include "storage/text/encoding.h"

namespace lignum::net {

namespace {

constexpr std::size_t kHmacBytes = 32;
constexpr std::size_t kGcmTagBytes = 16;
constexpr std::size_t kBackupKeyDigits = 64;
constexpr std::size_t kBackupKeyIdBytes = 8;

std::string hmac_sha256(std::string_view key, Bytes message) {
  std::string mac(kHmacBytes, '\0');
  CHECK(EVP_Q_mac(nullptr, "HMAC", nullptr, "SHA256", nullptr, key.data(), key.size(),
                  reinterpret_cast<const unsigned char*>(message.data()), message.size(),
                  reinterpret_cast<unsigned char*>(mac.data()), mac.size(), nullptr) != nullptr);
  return mac;
}

std::string hmac_sha256(std::string_view key, std::string_view message) {
  return hmac_sha256(key, std::as_bytes(std::span(message)));
}

// AES-256-GCM over the blocks of one object, in order and in one direction.
class BlockCipher {
 public:
  enum class Direction : std::uint8_t { kDecrypt = 0, kEncrypt = 1 };
  enum class BlockPosition : std::uint8_t { kInner = 0, kLast = 1 };

  BlockCipher(std::string_view key, Direction direction) {
    CHECK(EVP_CipherInit_ex(context_.get(), EVP_aes_256_gcm(), nullptr,
                            reinterpret_cast<const unsigned char*>(key.data()), nullptr,
                            static_cast<int>(direction)) == 1);
  }

  // Appends the ciphertext and its tag to `out`.
  void encrypt(Bytes block, BlockPosition position, std::vector<std::byte>& out) {
    transform(block, position, out);
    CHECK(finish());
    out.resize(out.size() + kGcmTagBytes);
    CHECK(EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_AEAD_GET_TAG, kGcmTagBytes,
                              std::span(out).last(kGcmTagBytes).data()) == 1);
  }

  // Appends the plaintext to `out`. False if the tag is wrong; `out` must then be discarded.
  [[nodiscard]] bool decrypt(Bytes block, BlockPosition position, std::vector<std::byte>& out) {
    if (block.size() < kGcmTagBytes) return false;
    transform(block.first(block.size() - kGcmTagBytes), position, out);
    std::array<std::byte, kGcmTagBytes> tag{};
    std::ranges::copy(block.last(kGcmTagBytes), tag.begin());
    CHECK(EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_AEAD_SET_TAG, kGcmTagBytes, tag.data()) ==
          1);
    return finish();
  }

 private:
  void transform(Bytes in, BlockPosition position, std::vector<std::byte>& out) {
    // The little-endian block number, three zero bytes, and the last-block flag.
    std::array<unsigned char, 12> nonce{};
    for (std::size_t i = 0; i < sizeof(number_); ++i) {
      nonce.at(i) = static_cast<unsigned char>(number_ >> (8 * i));
    }
    nonce.back() = static_cast<unsigned char>(position);
    ++number_;
    CHECK(EVP_CipherInit_ex(context_.get(), nullptr, nullptr, nullptr, nonce.data(), -1) == 1);
    if (in.empty()) return;
    yield_point(in.size());
    out.resize(out.size() + in.size());
    int written = 0;
    CHECK(EVP_CipherUpdate(context_.get(),
                           reinterpret_cast<unsigned char*>(std::span(out).last(in.size()).data()),
                           &written, reinterpret_cast<const unsigned char*>(in.data()),
                           static_cast<int>(in.size())) == 1);
  }

  bool finish() {
    // GCM has no padding, so nothing is written.
    std::array<unsigned char, EVP_MAX_BLOCK_LENGTH> rest{};
    int written = 0;
    return EVP_CipherFinal_ex(context_.get(), rest.data(), &written) == 1;
  }

  const std::shared_ptr<EVP_CIPHER_CTX> context_{EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free};
  std::uint64_t number_ = 0;
};

}  // namespace

// The labels must never change: existing backups could no longer be read.
BackupKey::BackupKey(std::string_view text)
    : content_key_(hmac_sha256(text, "lignum backup content 1")),
      cipher_key_(hmac_sha256(text, "lignum backup cipher 1")),
      record_key_(hmac_sha256(text, "lignum backup record 1")) {
  id_ = encode_hex(hmac_sha256(text, "lignum backup id 1").substr(0, kBackupKeyIdBytes));
}

Result<BackupKey> BackupKey::parse(std::string_view text) {
  if (text.size() == kPrefix.size() + kBackupKeyDigits && text.starts_with(kPrefix) &&
      is_lowercase_hex(text.substr(kPrefix.size()))) {
    return BackupKey(text);
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("a backup key must be {} followed by {} hexadecimal digits, as printed "
                          "by 'logctl backups create-key'",
                          kPrefix, kBackupKeyDigits));
}

std::vector<std::byte> BackupKey::encrypt(Bytes plaintext) const {
  const std::string mac = hmac_sha256(content_key_, plaintext);
  std::vector<std::byte> object;
  object.reserve(kHmacBytes + plaintext.size() +
                 (plaintext.size() / kBlockBytes + 1) * kGcmTagBytes);
  object.resize(kHmacBytes);
  std::ranges::copy(std::as_bytes(std::span(mac)), object.begin());
  BlockCipher cipher(hmac_sha256(cipher_key_, mac), BlockCipher::Direction::kEncrypt);
  for (; plaintext.size() > kBlockBytes; plaintext = plaintext.subspan(kBlockBytes)) {
    cipher.encrypt(plaintext.first(kBlockBytes), BlockCipher::BlockPosition::kInner, object);
  }
  cipher.encrypt(plaintext, BlockCipher::BlockPosition::kLast, object);
  return object;
}

Result<std::vector<std::byte>> BackupKey::decrypt(Bytes object) const {
  constexpr std::size_t kStoredBlockBytes = kBlockBytes + kGcmTagBytes;
  const auto corrupt = [this] {
    return fail(Errc::kCorrupt, fmt::format("it cannot be decrypted with backup key {}", id_));
  };
  if (object.size() < kHmacBytes) return corrupt();
  BlockCipher cipher(hmac_sha256(cipher_key_, object.first(kHmacBytes)),
                     BlockCipher::Direction::kDecrypt);
  Bytes blocks = object.subspan(kHmacBytes);
  std::vector<std::byte> plaintext;
  plaintext.reserve(blocks.size());
  for (; blocks.size() > kStoredBlockBytes; blocks = blocks.subspan(kStoredBlockBytes)) {
    if (!cipher.decrypt(blocks.first(kStoredBlockBytes), BlockCipher::BlockPosition::kInner,
                        plaintext)) {
      return corrupt();
    }
  }
  if (!cipher.decrypt(blocks, BlockCipher::BlockPosition::kLast, plaintext)) return corrupt();
  return plaintext;
}

std::string BackupKey::authenticate(std::string_view digest) const {
  return hmac_sha256(record_key_, digest);
}

bool BackupKeys::accepts_signer(const schema::BackupRecord& backup) const {
  return clusters.empty() || std::ranges::find(clusters, backup.cluster_key()) != clusters.end();
}

std::string BackupKeys::writing_id() const {
  return encryption.empty() ? "" : encryption.front().id();
}

Result<const BackupKey*> BackupKeys::find(std::string_view id) const {
  std::vector<std::string_view> given;
  for (const BackupKey& key : encryption) {
    if (key.id() == id) return &key;
    given.emplace_back(key.id());
  }
  return fail(
      Errc::kUnsupported,
      fmt::format("it is encrypted with backup key {}, but {}", id,
                  given.empty() ? "no key file was given"
                                : fmt::format("the key file has only {}", fmt::join(given, ", "))));
}

Result<void> BackupKeys::check(const schema::BackupRecord& backup) const {
  if (!accepts_signer(backup)) {
    return fail(Errc::kUnauthenticated,
                fmt::format("it is signed with cluster key {}, not with {}", backup.cluster_key(),
                            fmt::join(clusters, " or ")));
  }
  if (!backup.key_id().empty()) {
    // BackupRepository has already verified the HMAC if the key is available.
    TRY(find(backup.key_id()));
  } else if (clusters.empty() && !encryption.empty()) {
    return fail(Errc::kUnauthenticated,
                "it is not encrypted, so the backup key cannot authenticate it");
  }
  for (const std::string& id : backup.other_key_ids()) TRY(find(id));
  return {};
}

}  // namespace lignum::net
