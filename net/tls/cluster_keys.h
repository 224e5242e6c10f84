#pragma once

#include <openssl/types.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

// The keys of a cluster. Every node computes the same ones from the cluster's token, so nobody
// issues, copies or renews them. Immutable, so all threads may use it.
//
// There are two: an Ed25519 key, which nodes and holders of the token show to each other, and a
// P-256 key that signs certificates for programs that are not ours (curl, browsers). A certificate
// that the second key signed never passes as one of a node.
class ClusterKeys {
 public:
  // A certificate with its key, as PEM text.
  struct Certificate {
    std::string chain;  // the certificate, then that of its signer
    std::string key;
  };

  // How long certificates for foreign programs are valid. Browsers refuse longer ones.
  static constexpr int kValidDays = 397;

  // `token` is the text of the file `token`. kInvalidArgument if it is no token.
  [[nodiscard]] static Result<std::shared_ptr<const ClusterKeys>> derive(std::string_view token);

  // The public key of the nodes, as it stands in login lines: 43 characters of base64url.
  [[nodiscard]] const std::string& public_key() const { return public_key_; }

  // What a node shows: its key, and a certificate around it. Names and dates in it do not count.
  [[nodiscard]] EVP_PKEY& node_key() const { return *node_key_; }
  [[nodiscard]] X509& node_certificate() const { return *node_certificate_; }

  // Returns the Ed25519 signature, 64 bytes, of the digest of a backup's file. A label precedes the
  // digest, so the signature is valid neither in a handshake nor in a certificate.
  [[nodiscard]] std::string sign_backup(std::string_view digest) const;

  // The certificate that foreign programs have to trust, as PEM text. All nodes return equivalent
  // ones.
  [[nodiscard]] const std::string& authority() const { return authority_text_; }
  // Signs a certificate with a new key for a server with these names (host names and addresses).
  // It is valid from a day before `now` on. kInvalidArgument if a name cannot be in a certificate.
  [[nodiscard]] Result<Certificate> sign_certificate(const std::vector<std::string>& names,
                                                     TimeMs now) const;

 private:
  ClusterKeys() = default;

  std::shared_ptr<EVP_PKEY> node_key_;
  std::shared_ptr<X509> node_certificate_;
  std::string public_key_;
  std::shared_ptr<EVP_PKEY> signer_;
  std::shared_ptr<X509> authority_;
  std::string authority_text_;
};

// The key of a certificate in the form of ClusterKeys::public_key(). Empty if it is no Ed25519 key.
[[nodiscard]] std::string public_key_of(const X509& certificate);

// True if `text` has the form of ClusterKeys::public_key().
[[nodiscard]] bool is_public_key(std::string_view text);

// The result of ClusterKeys::sign_backup(), with what is needed to verify it.
struct BackupSignature {
  std::string_view public_key;
  std::string_view digest;
  std::string_view signature;

  // False also if the key or the signature is malformed.
  [[nodiscard]] bool is_valid() const;
};

}  // namespace lignum::net
