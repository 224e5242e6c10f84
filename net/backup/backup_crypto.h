#pragma once

// The cryptography of backups: encrypts stored objects, and checks that a backup comes from a
// trusted cluster (docs/design/0018-backup.md). BackupRepository uses it for its reads and
// writes.
//
// The cluster's key signs every backup, and readers need only its public half. A backup key is
// optional: it is a secret of the operator, and encrypts the objects. The functions here are pure,
// so any thread may call them.

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

// A secret that encrypts objects with AES-256-GCM:
//
//     HMAC-SHA256 of the plaintext | block | block | ...
//     block    kBlockBytes of ciphertext, or fewer in the last block | GCM tag, 16 bytes
//
// Each object has its own AES key, which is derived from the HMAC. The nonce is the number of the
// block, and marks the last one. Equal plaintexts give equal objects, so a write can be repeated.
class BackupKey {
 public:
  static constexpr std::size_t kBlockBytes = std::size_t{16} << 10;
  // The text of a key is this prefix and 64 hexadecimal digits.
  static constexpr std::string_view kPrefix = "lgnbackup_";

  // kInvalidArgument if `text` is not a key. The message does not quote it.
  [[nodiscard]] static Result<BackupKey> parse(std::string_view text);

  // 16 hexadecimal digits that identify the key in backups and messages. Not secret.
  [[nodiscard]] const std::string& id() const { return id_; }

  [[nodiscard]] std::vector<std::byte> encrypt(Bytes plaintext) const;
  // kCorrupt unless encrypt() of this key returned exactly these bytes.
  [[nodiscard]] Result<std::vector<std::byte>> decrypt(Bytes object) const;
  // Returns 32 bytes that only a holder of the key can compute from `digest`.
  [[nodiscard]] std::string authenticate(std::string_view digest) const;

 private:
  explicit BackupKey(std::string_view text);

  // Derived from the text, 32 bytes each.
  std::string content_key_;
  std::string cipher_key_;
  std::string record_key_;
  std::string id_;
};

// The keys supplied to a reader or writer of backups.
struct BackupKeys {
  // The public keys of trusted clusters (ClusterKeys::public_key()).
  std::vector<std::string> clusters{};
  // The first one encrypts new objects; all of them decrypt.
  std::vector<BackupKey> encryption{};

  // True if there is no key, in which case check() cannot tell a forged backup from a genuine one.
  [[nodiscard]] bool empty() const { return clusters.empty() && encryption.empty(); }
  // True if `clusters` is empty or has the key that signed the backup.
  [[nodiscard]] bool accepts_signer(const schema::BackupRecord& backup) const;
  // The id of the key for new objects. Empty if they are not encrypted.
  [[nodiscard]] std::string writing_id() const;
  // Returns the key with this id, which lives as long as this object. kUnsupported if it is
  // missing; the message begins with "it is encrypted".
  [[nodiscard]] Result<const BackupKey*> find(std::string_view id) const;

  // Decides whether to trust a backup, which must have been read by a BackupRepository with these
  // keys. kUnauthenticated if `clusters` is not empty and none of its keys signed the backup, or if
  // only `encryption` has keys and the backup is not encrypted. Also returns the errors of find().
  // Messages begin with "it is", so that the caller can put the name of the backup before them.
  [[nodiscard]] Result<void> check(const schema::BackupRecord& backup) const;
};

}  // namespace lignum::net
