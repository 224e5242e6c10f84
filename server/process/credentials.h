#pragma once

// The secrets of a node: the cluster's token, the keys that follow from it, and the certificate for
// other programs.

#include <functional>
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
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/settings/options.h"
#include "storage/io/file.h"

namespace lignum::server {

// Reads the token from a file. kInvalidArgument if it has none that is safe to use.
[[nodiscard]] Result<std::string> read_token(const std::string& file);

// The token that this node has: the file `token` of its data directory, which only its owner may
// read.
//
// Nodes with different tokens do not talk to each other. To renew the token, the operator replaces
// the file on every machine, so a node never overwrites it with what it hears from others.
class TokenFile {
 public:
  // `path` is that of `root`, which outlives this object.
  TokenFile(storage::Directory& root, std::string path) : root_(root), path_(std::move(path)) {}

  // Reads the file. If there is none, and for a node that belongs to no cluster yet, reads `given`,
  // the file of --token-file; that may be empty. kInvalidArgument if a file contains no token that
  // is safe to use.
  [[nodiscard]] Result<void> load(const std::string& given);
  // Writes the file, unless the data directory has one. An empty token is not written.
  [[nodiscard]] Result<void> store(const std::string& token);

  // Of the data directory or --token-file; empty if there is neither.
  [[nodiscard]] const std::string& token() const { return token_; }
  // The file of --token-file has another token, which was not used.
  [[nodiscard]] bool given_differs() const { return given_differs_; }

 private:
  storage::Directory& root_;
  const std::string path_;
  std::string token_;
  bool stored_ = false;
  bool given_differs_ = false;
};

// The keys of this node for encrypted connections. They follow from the cluster's token.
//
// App calls learn() before the node accepts connections. Owned by App; may be used from any thread.
class NodeKeys {
 public:
  NodeKeys() : server_(std::make_shared<net::TlsServer>()) {}

  // The first token counts. An empty one has no effect.
  void learn(const std::string& token) EXCLUDES(mutex_);

  [[nodiscard]] const std::shared_ptr<net::TlsServer>& server() const { return server_; }
  // For connections to other nodes of the cluster. Null without keys.
  [[nodiscard]] std::shared_ptr<const net::TlsClient> client() const EXCLUDES(mutex_);
  // Null without a token.
  [[nodiscard]] std::shared_ptr<const net::ClusterKeys> keys() const EXCLUDES(mutex_);
  // The public key of the cluster, for login lines. Empty without a token.
  [[nodiscard]] std::string public_key() const EXCLUDES(mutex_);

 private:
  const std::shared_ptr<net::TlsServer> server_;
  mutable Mutex mutex_;
  std::shared_ptr<const net::ClusterKeys> keys_ GUARDED_BY(mutex_);
  std::shared_ptr<const net::TlsClient> client_ GUARDED_BY(mutex_);
};

// Returns the names and addresses by which clients reach this node: localhost, the machine's name,
// the hosts of `listen`, `advertise` and `http`, and tls.names.
[[nodiscard]] std::vector<std::string> names_of_node(const Options& options);

// Keeps the certificate that a node shows to foreign programs, such as browsers and curl: the one
// of the operator, whose files are read again when they change, or one that the cluster signs.
//
// It reports a chain that has expired, is not valid yet or expires soon, and serves it all the
// same.
//
// Owned by App; used by one thread at a time, except for status().
class CertificateManager {
 public:
  // `server` outlives the keeper. `report` receives what the operator should know.
  CertificateManager(const Options& options, net::TlsServer& server,
                     std::function<void(const std::string&)> report);

  // Sets the first certificate. kInvalidArgument if the files cannot be used. `keys` may be null:
  // the node then serves no foreign programs until it has them.
  [[nodiscard]] Result<void> start(const net::ClusterKeys* keys, TimeMs now);
  // Called every few seconds. What is wrong with new files is reported, and the old certificate
  // stays.
  void on_tick(const net::ClusterKeys* keys, TimeMs now);

  // The state at the last tick. Empty while there is no certificate. Any thread may call it.
  [[nodiscard]] std::optional<wire::CertificateStatus> status() const EXCLUDES(mutex_);

 private:
  // Signed certificates are replaced so early that clients never see one that ends soon.
  static constexpr TimeMs kSignEvery = TimeMs{30} * 24 * 3600 * 1000;

  [[nodiscard]] Result<void> refresh(const net::ClusterKeys* keys, TimeMs now);
  // Sets the status. Reports a warning when it is new, and then once a day.
  void check_validity(TimeMs now) EXCLUDES(mutex_);
  [[nodiscard]] Result<void> read_files();
  [[nodiscard]] Result<void> sign(const net::ClusterKeys* keys, TimeMs now);

  // PEM files: the certificate with its chain, and its key. Both empty: the cluster signs.
  const std::string certificate_file_;
  const std::string key_file_;
  // By which clients reach this node, for a certificate of the cluster.
  const std::vector<std::string> names_;
  net::TlsServer& server_;
  const std::function<void(const std::string&)> report_;
  // The files as they were used last.
  net::ClusterKeys::Certificate used_;
  TimeMs signed_at_ = 0;
  // What was wrong at the last tick, and what was reported. Certificate and key are replaced one
  // after the other, so a single failure means nothing.
  std::string error_;
  std::string reported_;
  // Of the chain in use.
  std::optional<net::ChainValidity> validity_;
  // The last warning about it, and when that was reported.
  std::string warning_;
  TimeMs warned_at_ = 0;
  mutable Mutex mutex_;
  std::optional<wire::CertificateStatus> status_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
