#pragma once

// Derives the cluster's key pairs and certificates from the cluster token, the secret that all
// nodes share and that grants full access. The keys are used for TLS and to sign backups.

#include <openssl/types.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

// Every node derives the same keys from the token, so they never have to be issued, copied or
// renewed. Immutable and thread-safe.
//
// There are two keys: an Ed25519 key with which nodes and token holders authenticate to each other,
// and a P-256 key that signs certificates for third-party clients (curl, browsers). A certificate
// signed by the second key is never accepted as a node certificate.
class ClusterKeys {
 public:
  // A certificate with its key, as PEM text.
  struct Certificate {
    std::string chain;  // the certificate, followed by that of its issuer
    std::string key;
  };

  // Validity of certificates for third-party clients. Browsers reject longer periods.
  static constexpr int kValidDays = 397;

  // `token` is the content of the file `token` in a node's data directory: 64 lowercase hexadecimal
  // digits. kInvalidArgument if it is malformed.
  [[nodiscard]] static Result<std::shared_ptr<const ClusterKeys>> derive(std::string_view token);

  // The nodes' public key as it appears in connection strings (the text that a client is given to
  // log in): 43 characters of base64url.
  [[nodiscard]] const std::string& public_key() const { return public_key_; }

  // The key and certificate that a node presents. Peers ignore the certificate's names and dates.
  [[nodiscard]] EVP_PKEY& node_key() const { return *node_key_; }
  [[nodiscard]] X509& node_certificate() const { return *node_certificate_; }

  // Returns the Ed25519 signature, 64 bytes, of the digest of a backup's file. A label precedes the
  // digest, so the signature is valid neither in a handshake nor in a certificate.
  [[nodiscard]] std::string sign_backup(std::string_view digest) const;

  // The CA certificate that third-party clients must trust, as PEM text. All nodes return
  // equivalent certificates.
  [[nodiscard]] const std::string& authority() const { return authority_text_; }
  // Issues a server certificate with a new key for these host names and addresses. It is valid from
  // one day before `now`. kInvalidArgument if a name is not allowed in a certificate.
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

// Returns a certificate's key in the form of ClusterKeys::public_key(). Empty if it is not an
// Ed25519 key.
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
