#pragma once

// The secrets of a node: the cluster token, the keys derived from it, and the certificate for
// third-party clients. The functions that generate secrets and random IDs are also here.
//
// The token is the secret that all nodes of a cluster share, and it grants full access. Third-party
// clients are those that use ordinary TLS certificates, such as browsers and Kafka clients. App,
// the server's top-level object, sets up all three at startup. A token file contains 64 lowercase
// hexadecimal digits, optionally followed by white space.

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/cluster.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/tls/tls_server.h"
#include "net/tls/tls_session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/settings/options.h"
#include "storage/io/file.h"

namespace lignum::server {

// Returns a random 64-bit number, for seeds and for incarnations, the IDs that distinguish a
// recreated data directory from its predecessor.
[[nodiscard]] std::uint64_t generate_number();
// Returns a random cluster token of 64 hexadecimal digits.
[[nodiscard]] std::string generate_token();
// Returns "lgn_" followed by 32 random bytes as 43 characters (base64url).
[[nodiscard]] std::string generate_user_key();

// Reads the token from a file. Fails with kInvalidArgument if the content is malformed.
[[nodiscard]] Result<std::string> read_token(const std::string& file);

// This node's token, stored in the file `token` of its data directory with owner-only access.
//
// Nodes with different tokens do not communicate. To rotate the token, the operator replaces the
// file on every machine, so a node never overwrites it with a token received from a peer.
//
// That file has no checksum, so a flipped bit would look like a rotation. The node therefore keeps
// a copy with a checksum in `token.copy`. A `token` that differs from the copy in only a few bytes
// is corrupt, because a new token differs in almost all of them.
class TokenFile {
 public:
  // `root` is the data directory, and `path` is its path. `root` must outlive this object.
  TokenFile(storage::Directory& root, std::string path) : root_(root), path_(std::move(path)) {}

  // Loads the token. `given` is the path from --token-file, and may be empty. That file is used if
  // the data directory has no token file or the node belongs to no cluster yet; otherwise the data
  // directory's file is used. Fails like read_token().
  [[nodiscard]] Result<void> load(const std::string& given);
  // Writes `token` to the data directory, unless load() has used the file there or an earlier call
  // has written it. An empty token is not written.
  [[nodiscard]] Result<void> store(const std::string& token);
  // Updates `token.copy`, and rewrites `token` if it is corrupt. Call it once the node is a member
  // and the token is stored.
  [[nodiscard]] Result<void> synchronize_copy();

  // True if load() found `token` corrupt and used the copy.
  [[nodiscard]] bool corrupt() const { return corrupt_; }
  // The token from the data directory or --token-file; empty if there is neither.
  [[nodiscard]] const std::string& token() const { return token_; }
  // True if --token-file holds a different token, which was ignored.
  [[nodiscard]] bool given_differs() const { return given_differs_; }

 private:
  // Returns the token in `token.copy`, or an empty string if that file is missing or corrupt.
  [[nodiscard]] std::string read_copy() const;
  // Replaces the file `name` atomically, with owner-only access.
  [[nodiscard]] Result<void> write(const char* name, const std::string& content);

  storage::Directory& root_;
  const std::string path_;
  std::string token_;
  bool stored_ = false;
  bool corrupt_ = false;
  bool given_differs_ = false;
};

// This node's TLS keys, derived from the cluster token.
//
// App calls learn() before the node accepts connections. Owned by App; thread-safe.
class NodeKeys {
 public:
  NodeKeys() : server_(std::make_shared<net::TlsServer>()) {}

  // Derives the keys from the first non-empty token; other calls have no effect.
  void learn(const std::string& token) EXCLUDES(mutex_);

  // The TLS settings for accepted connections.
  [[nodiscard]] const std::shared_ptr<net::TlsServer>& server() const { return server_; }
  // The TLS settings for connections to other nodes. Null until learn() has received a token.
  [[nodiscard]] std::shared_ptr<const net::TlsClient> client() const EXCLUDES(mutex_);
  // The keys derived from the token. Null until learn() has received a token.
  [[nodiscard]] std::shared_ptr<const net::ClusterKeys> keys() const EXCLUDES(mutex_);
  // The cluster's public key, which clients put into their connection strings to verify the
  // cluster. Empty until learn() has received a token.
  [[nodiscard]] std::string public_key() const EXCLUDES(mutex_);

 private:
  const std::shared_ptr<net::TlsServer> server_;
  mutable Mutex mutex_;
  std::shared_ptr<const net::ClusterKeys> keys_ GUARDED_BY(mutex_);
  std::shared_ptr<const net::TlsClient> client_ GUARDED_BY(mutex_);
};

// Returns the names and addresses by which clients reach this node: localhost, the machine's name,
// the hosts in the options `listen`, `advertise`, `http`, `http_public_url` and
// `kafka_external_address`, and the entries of `tls_names`.
[[nodiscard]] std::vector<std::string> names_of_node(const Options& options);

// Manages the certificate that a node presents to third-party clients such as browsers and curl:
// either the operator's, which is reloaded when its files change, or one that the node signs with
// the cluster's keys. It also manages the optional public certificate for browsers.
//
// A certificate chain that has expired, is not yet valid or expires soon is reported, but still
// served.
//
// Owned by App. Not thread-safe, except for status().
class CertificateManager {
 public:
  // `server` must outlive this object. `report` receives warnings for the operator.
  CertificateManager(const Options& options, net::TlsServer& server,
                     CopyableFunction<void(const std::string&)> report);

  // Installs the first certificate in `server`. Fails with kInvalidArgument if the operator's
  // certificate files cannot be used. `keys` may be null; without such files the node then serves
  // no third-party clients until on_tick() receives keys. `now` is the wall-clock time.
  [[nodiscard]] Result<void> start(const net::ClusterKeys* keys, TimeMs now);
  // Reloads or renews the certificate if necessary. Called every few seconds. If changed files are
  // invalid, reports that and keeps the old certificate.
  void on_tick(const net::ClusterKeys* keys, TimeMs now);

  // Returns the certificate's validity as of the last start() or on_tick(), or nullopt while there
  // is no certificate. With a public certificate, it describes the worse of the two. Any thread may
  // call it.
  [[nodiscard]] std::optional<wire::CertificateStatus> status() const EXCLUDES(mutex_);
  // Like status(), but returns the time at which the first certificate of the chain expires.
  [[nodiscard]] std::optional<WallTime> expiration() const EXCLUDES(mutex_);

 private:
  // Cluster-signed certificates are renewed early, so clients never see one that is about to
  // expire.
  static constexpr TimeMs kSignEvery = TimeMs{30} * 24 * 3600 * 1000;

  // One of the node's certificates.
  struct Slot {
    bool is_public = false;
    // PEM files: the certificate with its chain, and its key. Both empty: the cluster signs.
    std::string certificate_file;
    std::string key_file;
    // The file contents that were last installed.
    net::ClusterKeys::Certificate used{};
    // The error at the last tick, and the last one reported. The certificate and key are replaced
    // one after the other, so a single failure is not reported.
    std::string error{};
    std::string reported{};
    // The validity period of the chain in use.
    std::optional<net::ChainValidity> validity{};
    // The last warning about that period, and when that was reported.
    std::string warning{};
    TimeMs warned_at = 0;

    // The common beginning of the names of its two settings.
    [[nodiscard]] const char* prefix() const { return is_public ? "tls.public_" : "tls."; }
  };

  [[nodiscard]] Result<void> refresh(Slot& slot, const net::ClusterKeys* keys, TimeMs now);
  // Reports a warning about the validity period when it is new, and then once a day.
  void check_validity(Slot& slot, TimeMs now);
  void set_status(TimeMs now) EXCLUDES(mutex_);
  [[nodiscard]] Result<void> read_files(Slot& slot);
  // Warns about each of `advertised_` that the certificate lacks, and decides whether the node
  // needs a cluster-signed certificate beside it.
  void check_names(const Slot& slot);
  [[nodiscard]] Result<void> sign(Slot& slot, const net::ClusterKeys* keys, TimeMs now);

  std::vector<Slot> slots_;
  // The subject names of a cluster-signed certificate.
  const std::vector<std::string> names_;
  // The hosts to which the cluster directs the Kafka clients of this node.
  const std::vector<std::string> advertised_;
  net::TlsServer& server_;
  const CopyableFunction<void(const std::string&)> report_;
  TimeMs signed_at_ = 0;
  // True if the cluster-signed certificate serves the hosts that tls.cert_file lacks.
  bool needs_fallback_ = false;
  mutable Mutex mutex_;
  std::optional<wire::CertificateStatus> status_ GUARDED_BY(mutex_);
  std::optional<WallTime> expiration_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
