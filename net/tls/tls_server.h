#pragma once

// The server side of TLS: keys, certificates and the factory for encrypted sessions. A session
// (net/wire/session.h) is the protocol state of one connection, without the socket.

#include <memory>
#include <string>

#include "net/tls/cluster_keys.h"
#include "net/tls/tls_engine.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"

namespace lignum::net {

// The period in which all certificates of a chain are valid, in ms since 1970.
struct ChainValidity {
  TimeMs not_before = 0;
  TimeMs not_after = 0;
};

// `chain` must be in PEM format and must have been accepted by TlsServer::set_certificate().
// Thread-safe.
[[nodiscard]] ChainValidity validity_of(const std::string& chain);

// True if the first certificate of such a chain is valid for a host name or an IP address.
[[nodiscard]] bool is_valid_for(const ClusterKeys::Certificate& certificate,
                                const std::string& host);

// One port serves both TLS and plaintext; the first byte of a connection distinguishes them.
//
// Lignum's own programs request the server name `lignum`. They get TLS 1.3 with the cluster key,
// which every node derives from the cluster's shared secret (cluster_keys.h), and may present a
// client certificate with that key. Third-party clients get TLS 1.2 or 1.3 with the certificate
// from set_certificate(), unless the public or the fallback certificate applies.
//
// Shared by the servers of a node. Thread-safe; changes apply to new connections.
class TlsServer {
 public:
  // Without keys, the server refuses TLS handshakes that request the server name `lignum`.
  // Third-party clients do not depend on the keys: they are served once set_certificate() succeeds.
  explicit TlsServer(std::shared_ptr<const ClusterKeys> keys = nullptr);

  void set_keys(std::shared_ptr<const ClusterKeys> keys) EXCLUDES(mutex_);
  // Sets the certificate for third-party clients. On kInvalidArgument, which describes the problem,
  // the previous certificate stays in use.
  Result<void> set_certificate(const ClusterKeys::Certificate& certificate) EXCLUDES(mutex_);
  // Sets the certificate for HTTPS clients that request one of its host names (SNI). Errors as
  // above.
  Result<void> set_public_certificate(const ClusterKeys::Certificate& certificate) EXCLUDES(mutex_);
  // Sets the certificate for clients that use a host which it covers, and that of set_certificate()
  // does not. An empty chain removes it. Do not combine it with a public certificate. Errors as
  // above.
  Result<void> set_fallback_certificate(const ClusterKeys::Certificate& certificate)
      EXCLUDES(mutex_);

  // Returns the engine of a new connection. A client that requests no name is assumed to have used
  // the local IP address `reached_at`. If that is empty, it never gets the fallback certificate.
  [[nodiscard]] std::unique_ptr<TlsEngine> accept(const std::string& reached_at = {}) const;
  // Like accept(), but also offers the public certificate. Other protocols never get that, because
  // a wildcard in it may cover the names by which Kafka clients reach the nodes.
  [[nodiscard]] std::unique_ptr<TlsEngine> accept_https(const std::string& reached_at) const;

  // Returns a factory that adds TLS to the sessions of `inner`. It calls `inner` with a
  // ConnectionInfo that says whether the connection is encrypted and whether the peer has the
  // cluster key. This object must outlive the factory and its sessions.
  [[nodiscard]] SessionFactory sessions(SessionFactory inner) const;

 private:
  struct Contexts;
  // An empty chain means none. Without `main`, third-party clients are refused.
  struct Certificates {
    ClusterKeys::Certificate main;
    ClusterKeys::Certificate for_browsers;
    ClusterKeys::Certificate fallback;
  };

  Result<void> replace(ClusterKeys::Certificate Certificates::* which,
                       const ClusterKeys::Certificate& certificate) EXCLUDES(mutex_);
  [[nodiscard]] std::shared_ptr<const Contexts> contexts() const EXCLUDES(mutex_);

  mutable Mutex mutex_;
  std::shared_ptr<const ClusterKeys> keys_ GUARDED_BY(mutex_);
  Certificates certificates_ GUARDED_BY(mutex_);
  std::shared_ptr<const Contexts> contexts_ GUARDED_BY(mutex_);
};

}  // namespace lignum::net
