#include "net/tls/tls_server.h"

#include <openssl/asn1.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/obj_mac.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstddef>
#include <limits>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "net/tls/cluster_keys.h"
#include "net/tls/tls_engine.h"
#include "net/tls/tls_session.h"
#include "net/wire/protocol_detector.h"
#include "net/wire/session.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

// The first byte of a TLS connection. Messages of our protocol begin with 'L'.
constexpr std::byte kTlsHandshake{0x16};

// Offset of the name in the ClientHello's server_name extension (RFC 6066, section 3).
constexpr std::size_t kNameAt = 5;

std::string_view requested_server_name(SSL* ssl) {
  const unsigned char* data = nullptr;
  std::size_t size = 0;
  if (SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_server_name, &data, &size) != 1) return {};
  if (size < kNameAt) return {};
  return std::string_view(reinterpret_cast<const char*>(data), size).substr(kNameAt);
}

Result<void> use_certificate(SSL_CTX& context, const ClusterKeys::Certificate& certificate) {
  const auto refuse = [](std::string_view what) {
    const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
    ERR_clear_error();
    return fail(Errc::kInvalidArgument,
                std::string(what) + (reason == nullptr ? "" : std::string(": ") + reason));
  };
  const auto open = [](const std::string& text) {
    return std::shared_ptr<BIO>(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())),
                                BIO_free);
  };
  ERR_clear_error();
  const std::shared_ptr<BIO> chain = open(certificate.chain);
  const std::shared_ptr<X509> own(PEM_read_bio_X509(chain.get(), nullptr, nullptr, nullptr),
                                  X509_free);
  if (!own) return refuse("the certificate is not in PEM format");
  const std::shared_ptr<BIO> secret = open(certificate.key);
  // Without a callback, OpenSSL would prompt for a password on the terminal.
  const auto no_password = [](char*, int, int, void*) { return 0; };
  const std::shared_ptr<EVP_PKEY> key(
      PEM_read_bio_PrivateKey(secret.get(), nullptr, no_password, nullptr), EVP_PKEY_free);
  if (!key) return refuse("the private key is not in PEM format, or is password-protected");
  if (SSL_CTX_use_certificate(&context, own.get()) != 1)
    return refuse("OpenSSL rejected the certificate");
  if (SSL_CTX_use_PrivateKey(&context, key.get()) != 1 ||
      SSL_CTX_check_private_key(&context) != 1) {
    return refuse("the private key does not match the certificate");
  }
  while (X509* const signer = PEM_read_bio_X509(chain.get(), nullptr, nullptr, nullptr)) {
    CHECK(SSL_CTX_add0_chain_cert(&context, signer) == 1);
  }
  ERR_clear_error();
  return {};
}

// Returns 0 for a malformed date, which clients reject like an expired one.
TimeMs unix_ms(const ASN1_TIME* time) {
  const std::shared_ptr<ASN1_TIME> epoch(ASN1_TIME_set(nullptr, 0), ASN1_TIME_free);
  int days = 0;
  int seconds = 0;
  if (ASN1_TIME_diff(&days, &seconds, epoch.get(), time) != 1) return 0;
  return (TimeMs{days} * 86'400 + seconds) * 1000;
}

bool has_host_name(X509* certificate, std::string_view name) {
  // OpenSSL takes a length of 0 to mean a NUL-terminated name.
  return !name.empty() && X509_check_host(certificate, name.data(), name.size(), 0, nullptr) == 1;
}

bool has_any_ip_address(const X509* certificate) {
  const std::shared_ptr<GENERAL_NAMES> names(
      static_cast<GENERAL_NAMES*>(
          X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      GENERAL_NAMES_free);
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    if (sk_GENERAL_NAME_value(names.get(), i)->type == GEN_IPADD) return true;
  }
  return false;
}

// Some clients request an IP address as the server name, although RFC 6066 forbids it.
bool has_name_or_address(X509* certificate, const std::string& host) {
  return X509_check_ip_asc(certificate, host.c_str(), 0) == 1 || has_host_name(certificate, host);
}

}  // namespace

ChainValidity validity_of(const std::string& chain) {
  const std::shared_ptr<BIO> text(BIO_new_mem_buf(chain.data(), static_cast<int>(chain.size())),
                                  BIO_free);
  ChainValidity validity{.not_before = 0, .not_after = std::numeric_limits<TimeMs>::max()};
  while (X509* const each = PEM_read_bio_X509(text.get(), nullptr, nullptr, nullptr)) {
    validity.not_before = std::max(validity.not_before, unix_ms(X509_get0_notBefore(each)));
    validity.not_after = std::min(validity.not_after, unix_ms(X509_get0_notAfter(each)));
    X509_free(each);
  }
  ERR_clear_error();
  return validity;
}

bool is_valid_for(const ClusterKeys::Certificate& certificate, const std::string& host) {
  const std::string& chain = certificate.chain;
  const std::shared_ptr<BIO> text(BIO_new_mem_buf(chain.data(), static_cast<int>(chain.size())),
                                  BIO_free);
  const std::shared_ptr<X509> own(PEM_read_bio_X509(text.get(), nullptr, nullptr, nullptr),
                                  X509_free);
  CHECK(own != nullptr);
  return has_name_or_address(own.get(), host);
}

struct TlsServer::Contexts {
  // Null without keys.
  std::shared_ptr<SSL_CTX> nodes;
  PeerKeys peer_keys;
  // Has the main certificate.
  std::shared_ptr<SSL_CTX> first;
  // These have the public and the fallback certificate, or are null.
  std::shared_ptr<SSL_CTX> https;
  std::shared_ptr<SSL_CTX> fallback;
  bool serves_foreign = false;

  [[nodiscard]] static Result<std::shared_ptr<const Contexts>> make(
      const ClusterKeys* keys, const Certificates& certificates) {
    const auto& [certificate, public_certificate, fallback_certificate] = certificates;
    auto made = std::make_shared<Contexts>();
    made->first = make_tls_context();
    SSL_CTX_set_client_hello_cb(made->first.get(), on_hello, made.get());
    if (!certificate.chain.empty()) {
      TRY(use_certificate(*made->first, certificate));
      made->serves_foreign = true;
    }
    if (made->serves_foreign && !fallback_certificate.chain.empty()) {
      made->fallback = make_tls_context();
      SSL_CTX_set_client_hello_cb(made->fallback.get(), on_hello, made.get());
      TRY(use_certificate(*made->fallback, fallback_certificate));
    }
    if (!public_certificate.chain.empty()) {
      made->https = make_tls_context();
      SSL_CTX_set_client_hello_cb(made->https.get(), on_https_hello, made.get());
      TRY(use_certificate(*made->https, public_certificate));
    }
    if (keys != nullptr) {
      made->nodes = make_node_context();
      made->peer_keys = {keys->public_key()};
      CHECK(SSL_CTX_use_certificate(made->nodes.get(), &keys->node_certificate()) == 1);
      CHECK(SSL_CTX_use_PrivateKey(made->nodes.get(), &keys->node_key()) == 1);
    }
    return made;
  }

  // Returns the context for a third-party client that has used this name or address.
  [[nodiscard]] SSL_CTX* for_host(const std::string& host) const {
    const bool falls_back = fallback != nullptr &&
                            !has_name_or_address(SSL_CTX_get0_certificate(first.get()), host) &&
                            has_name_or_address(SSL_CTX_get0_certificate(fallback.get()), host);
    return falls_back ? fallback.get() : first.get();
  }

  // Returns the context with which a connection begins, and which it keeps if the client requests
  // no name. Address translation can hide the address that the client has used, so a main
  // certificate with any IP address may be the one that it expects.
  [[nodiscard]] SSL_CTX* for_address(const std::string& reached_at) const {
    if (fallback == nullptr || has_any_ip_address(SSL_CTX_get0_certificate(first.get())))
      return first.get();
    return for_host(reached_at);
  }

  // Keeps the public certificate only if it has the requested name.
  static int on_https_hello(SSL* ssl, int* alert, void* contexts) {
    const auto& self = *static_cast<const Contexts*>(contexts);
    const std::string_view name = requested_server_name(ssl);
    if (name != kNodeServerName &&
        has_host_name(SSL_CTX_get0_certificate(self.https.get()), name)) {
      return SSL_CLIENT_HELLO_SUCCESS;
    }
    CHECK(SSL_set_SSL_CTX(ssl, self.first.get()) != nullptr);
    return on_hello(ssl, alert, contexts);
  }

  // Chooses certificate and rules by the server name.
  static int on_hello(SSL* ssl, int* alert, void* contexts) {
    const auto& self = *static_cast<const Contexts*>(contexts);
    const std::string name(requested_server_name(ssl));
    const bool ours = name == kNodeServerName;
    if (ours ? self.nodes == nullptr : !self.serves_foreign) {
      *alert = SSL_AD_UNRECOGNIZED_NAME;
      return SSL_CLIENT_HELLO_ERROR;
    }
    if (ours) {
      CHECK(SSL_set_SSL_CTX(ssl, self.nodes.get()) != nullptr);
      CHECK(SSL_set_min_proto_version(ssl, TLS1_3_VERSION) == 1);
      // Request a client certificate only here, because browsers would show a dialog.
      SSL_set_verify(ssl, SSL_VERIFY_PEER, nullptr);
    } else if (!name.empty()) {
      CHECK(SSL_set_SSL_CTX(ssl, self.for_host(name)) != nullptr);
    }
    return SSL_CLIENT_HELLO_SUCCESS;
  }
};

TlsServer::TlsServer(std::shared_ptr<const ClusterKeys> keys) { set_keys(std::move(keys)); }

void TlsServer::set_keys(std::shared_ptr<const ClusterKeys> keys) {
  const MutexLock lock(mutex_);
  keys_ = std::move(keys);
  auto made = Contexts::make(keys_.get(), certificates_);
  CHECK(made.has_value());  // the certificate has been used before
  contexts_ = std::move(*made);
}

Result<void> TlsServer::set_certificate(const ClusterKeys::Certificate& certificate) {
  return replace(&Certificates::main, certificate);
}

Result<void> TlsServer::set_public_certificate(const ClusterKeys::Certificate& certificate) {
  return replace(&Certificates::for_browsers, certificate);
}

Result<void> TlsServer::set_fallback_certificate(const ClusterKeys::Certificate& certificate) {
  return replace(&Certificates::fallback, certificate);
}

Result<void> TlsServer::replace(ClusterKeys::Certificate Certificates::* which,
                                const ClusterKeys::Certificate& certificate) {
  const MutexLock lock(mutex_);
  Certificates changed = certificates_;
  changed.*which = certificate;
  TRY_ASSIGN(made, Contexts::make(keys_.get(), changed));
  certificates_ = std::move(changed);
  contexts_ = std::move(made);
  return {};
}

std::shared_ptr<const TlsServer::Contexts> TlsServer::contexts() const {
  const MutexLock lock(mutex_);
  return contexts_;
}

std::unique_ptr<TlsEngine> TlsServer::accept(const std::string& reached_at) const {
  const std::shared_ptr<const Contexts> now = contexts();
  // The aliasing pointer keeps all contexts alive for the engine.
  return std::make_unique<TlsEngine>(std::shared_ptr<SSL_CTX>(now, now->for_address(reached_at)),
                                     TlsEngine::Role::kServer, now->peer_keys);
}

std::unique_ptr<TlsEngine> TlsServer::accept_https(const std::string& reached_at) const {
  const std::shared_ptr<const Contexts> now = contexts();
  if (now->https == nullptr) return accept(reached_at);
  return std::make_unique<TlsEngine>(std::shared_ptr<SSL_CTX>(now, now->https.get()),
                                     TlsEngine::Role::kServer, now->peer_keys);
}

SessionFactory TlsServer::sessions(SessionFactory inner) const {
  return [this, shared = std::make_shared<const SessionFactory>(std::move(inner))](
             const ConnectionInfo& about, MoveOnlyFunction<void()> to_wake) {
    return std::make_unique<ProtocolDetector>([this, inner = shared, info = about,
                                               wake = std::move(to_wake)](
                                                  Bytes first) mutable -> std::unique_ptr<Session> {
      if (first.front() != kTlsHandshake) return (*inner)(info, std::move(wake));
      return std::make_unique<TlsSession>(
          accept(info.reached_at), [inner, info, wake = std::move(wake)](bool has_token) mutable {
            info.encrypted = true;
            info.has_token = has_token;
            return (*inner)(info, std::move(wake));
          });
    });
  };
}

}  // namespace lignum::net
