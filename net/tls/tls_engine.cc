#include "net/tls/tls_engine.h"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509_vfy.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstring>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/tls/cluster_keys.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

namespace {

// The record types with which a server's reply can begin.
constexpr std::byte kAlert{0x15};
constexpr std::byte kHandshake{0x16};
// Node certificates have about 300 bytes.
constexpr long kPeerCertificateMax = 4096;

// SSL_get_error() requires that the thread's error queue was empty before the call that it
// explains. The queue almost always is, and ERR_clear_error() would still reset each of its 16
// slots.
void clear_tls_errors() {
  if (ERR_peek_error() != 0) ERR_clear_error();
}

}  // namespace

// OpenSSL's end of the buffers. Its functions have the signatures that OpenSSL requires.
struct TlsEngine::Pipe {
  static TlsEngine& engine_of(BIO* bio) { return *static_cast<TlsEngine*>(BIO_get_data(bio)); }

  static int read(BIO* bio, char* to, int size) {
    TlsEngine& engine = engine_of(bio);
    BIO_clear_retry_flags(bio);
    const std::size_t count =
        std::min(engine.received_end_ - engine.received_, static_cast<std::size_t>(size));
    if (count == 0) {
      BIO_set_retry_read(bio);
      return -1;
    }
    std::memcpy(to, engine.input_.get() + engine.received_, count);
    engine.received_ += count;
    return static_cast<int>(count);
  }

  static int write(BIO* bio, const char* from, int size) {
    const Bytes bytes = std::as_bytes(std::span(from, static_cast<std::size_t>(size)));
    std::vector<std::byte>& output = engine_of(bio).output_;
    BIO_clear_retry_flags(bio);
    output.insert(output.end(), bytes.begin(), bytes.end());
    return size;
  }

  static long control(BIO* /*bio*/, int command, long /*number*/, void* /*pointer*/) {
    return command == BIO_CTRL_FLUSH ? 1 : 0;
  }

  static BIO* open(TlsEngine& engine) {
    static BIO_METHOD* const kMethod = [] {
      BIO_METHOD* const method =
          BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "lignum buffers");
      CHECK(method != nullptr);
      BIO_meth_set_read(method, read);
      BIO_meth_set_write(method, write);
      BIO_meth_set_ctrl(method, control);
      return method;
    }();
    BIO* const bio = BIO_new(kMethod);
    CHECK(bio != nullptr);
    BIO_set_data(bio, &engine);
    BIO_set_init(bio, 1);
    return bio;
  }

  // Replaces the usual verification of names, dates and signatures. The TLS handshake itself proves
  // that the peer has the private key.
  static int check_peer(X509_STORE_CTX* peer, void* /*unused*/) {
    const auto* const ssl = static_cast<const SSL*>(
        X509_STORE_CTX_get_ex_data(peer, SSL_get_ex_data_X509_STORE_CTX_idx()));
    auto& engine = *static_cast<TlsEngine*>(SSL_get_app_data(ssl));
    const std::string key = public_key_of(*X509_STORE_CTX_get0_cert(peer));
    engine.wrong_key_ =
        key.empty() || std::ranges::find(engine.peer_keys_, key) == engine.peer_keys_.end();
    X509_STORE_CTX_set_error(peer,
                             engine.wrong_key_ ? X509_V_ERR_APPLICATION_VERIFICATION : X509_V_OK);
    return engine.wrong_key_ ? 0 : 1;
  }
};

std::shared_ptr<SSL_CTX> make_tls_context() {
  std::shared_ptr<SSL_CTX> context(SSL_CTX_new(TLS_method()), SSL_CTX_free);
  CHECK(context != nullptr);
  SSL_CTX* const raw = context.get();
  CHECK(SSL_CTX_set_min_proto_version(raw, TLS1_2_VERSION) == 1);
  CHECK(SSL_CTX_set_max_proto_version(raw, TLS1_3_VERSION) == 1);
  // A client that closes without reading a session ticket can lose data (openssl/openssl#10880).
  SSL_CTX_set_options(raw, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
  CHECK(SSL_CTX_set_num_tickets(raw, 0) == 1);
  SSL_CTX_set_session_cache_mode(raw, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_mode(raw, SSL_MODE_RELEASE_BUFFERS);
  // The certificate arrives before authentication, so its size is limited.
  SSL_CTX_set_max_cert_list(raw, kPeerCertificateMax);
  // With other groups first in openssl.cnf a handshake takes six times as long.
  CHECK(SSL_CTX_set1_groups_list(raw, "X25519:P-256") == 1);
  CHECK(SSL_CTX_set_ciphersuites(raw,
                                 "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256:"
                                 "TLS_AES_256_GCM_SHA384") == 1);
  // For TLS 1.2: only AEAD ciphers with forward secrecy (RFC 9325, section 4.2).
  CHECK(SSL_CTX_set_cipher_list(raw, "ECDHE+AESGCM:ECDHE+CHACHA20") == 1);
  SSL_CTX_set_cert_verify_callback(raw, TlsEngine::Pipe::check_peer, nullptr);
  return context;
}

std::shared_ptr<SSL_CTX> make_node_context() {
  std::shared_ptr<SSL_CTX> context = make_tls_context();
  CHECK(SSL_CTX_set_min_proto_version(context.get(), TLS1_3_VERSION) == 1);
  CHECK(SSL_CTX_set1_sigalgs_list(context.get(), "ed25519") == 1);
  CHECK(SSL_CTX_set1_client_sigalgs_list(context.get(), "ed25519") == 1);
  return context;
}

TlsEngine::TlsEngine(std::shared_ptr<SSL_CTX> context, Role role, PeerKeys peer_keys,
                     std::size_t output_max)
    : context_(std::move(context)),
      role_(role),
      peer_keys_(std::move(peer_keys)),
      output_max_(output_max),
      ssl_(SSL_new(context_.get())) {
  CHECK(ssl_ != nullptr);
  SSL_set_app_data(ssl_, this);
  BIO* const bio = Pipe::open(*this);
  SSL_set_bio(ssl_, bio, bio);
  if (role == Role::kServer) {
    SSL_set_accept_state(ssl_);
    return;
  }
  SSL_set_connect_state(ssl_);
  SSL_set_verify(ssl_, SSL_VERIFY_PEER, nullptr);
  // This is the macro SSL_set_tlsext_host_name, without its old-style cast.
  CHECK(SSL_ctrl(ssl_, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
                 std::string(kNodeServerName).data()) == 1);
}

TlsEngine::~TlsEngine() { SSL_free(ssl_); }

std::span<std::byte> TlsEngine::prepare() {
  CHECK(wants_input());
  if (!input_) input_ = std::make_unique_for_overwrite<std::byte[]>(kInputBytes);
  if (received_ > 0) {
    std::memmove(input_.get(), input_.get() + received_, received_end_ - received_);
    received_end_ -= std::exchange(received_, 0);
  }
  return std::span(input_.get(), kInputBytes).subspan(received_end_);
}

void TlsEngine::commit(std::size_t bytes) {
  if (bytes == 0) return;
  const std::byte first = input_[received_end_];
  if (!std::exchange(has_received_, true)) plain_peer_ = first != kAlert && first != kHandshake;
  received_end_ += bytes;
  CHECK(received_end_ <= kInputBytes);
  input_used_ = std::max(input_used_, received_end_);
  readable_ = true;
  // Input after the end of the stream is ignored.
  if (ended_ || error_) received_ = received_end_ = 0;
}

bool TlsEngine::handshake() {
  if (handshake_done_ || error_) return handshake_done_;
  clear_tls_errors();
  const int result = SSL_do_handshake(ssl_);
  if (result == 1) {
    handshake_done_ = true;
  } else {
    on_stop(result);
  }
  return handshake_done_;
}

bool TlsEngine::peer_has_key() const {
  return handshake_done_ && SSL_get0_peer_certificate(ssl_) != nullptr;
}

std::size_t TlsEngine::read(std::span<std::byte> space) {
  std::size_t filled = 0;
  while (filled < space.size() && readable()) {
    const std::span<std::byte> rest = space.subspan(filled);
    std::size_t bytes = 0;
    clear_tls_errors();
    const int result = SSL_read_ex(ssl_, rest.data(), rest.size(), &bytes);
    if (result != 1) on_stop(result);
    filled += bytes;
    // Another call would allocate a record buffer only to find that there is no input.
    if (received_ == received_end_ && SSL_has_pending(ssl_) == 0) readable_ = false;
  }
  return filled;
}

std::size_t TlsEngine::write(std::span<const Bytes> buffers) {
  // Small buffers share a record, because each record costs 22 bytes and a microsecond.
  std::array<std::byte, kRecordBytes> shared;
  std::size_t filled = 0;
  std::size_t taken = 0;
  for (std::size_t i = 0; i < buffers.size(); ++i) {
    Bytes buffer = buffers[i];
    while (!buffer.empty() && wants_output()) {
      const std::size_t count = std::min(buffer.size(), kRecordBytes - filled);
      const Bytes part = buffer.first(count);
      if (filled == 0 && (count == kRecordBytes || i + 1 == buffers.size())) {
        encrypt(part);
      } else {
        std::memcpy(shared.data() + filled, part.data(), count);
        filled += count;
        if (filled == kRecordBytes) encrypt(Bytes(shared).first(std::exchange(filled, 0)));
      }
      taken += count;
      buffer = buffer.subspan(count);
    }
  }
  if (filled > 0) encrypt(Bytes(shared).first(filled));
  return taken;
}

void TlsEngine::encrypt(Bytes record) {
  if (error_) return;
  std::size_t bytes = 0;
  clear_tls_errors();
  const int result = SSL_write_ex(ssl_, record.data(), record.size(), &bytes);
  // The output buffer accepts everything, so OpenSSL never requests a retry.
  if (result != 1 || bytes != record.size()) error_ = explain();
}

void TlsEngine::close() {
  if (std::exchange(closed_, true) || error_ || !handshake_done_) return;
  clear_tls_errors();
  if (SSL_shutdown(ssl_) < 0) ERR_clear_error();
}

void TlsEngine::sent(std::size_t bytes) {
  output_begin_ += bytes;
  CHECK(output_begin_ <= output_.size());
  if (output_begin_ < output_.size() && output_begin_ < output_max_) return;
  output_.erase(output_.begin(), output_.begin() + static_cast<std::ptrdiff_t>(output_begin_));
  output_begin_ = 0;
}

std::vector<std::byte> TlsEngine::take_output(std::vector<std::byte> spare) {
  CHECK(spare.empty() && output_begin_ == 0);
  return std::exchange(output_, std::move(spare));
}

std::size_t TlsEngine::buffer_bytes() const {
  constexpr std::size_t kOpenSslBytes = std::size_t{20} << 10;
  // OpenSSL keeps a buffer while it has a part of a record.
  const std::size_t record = SSL_has_pending(ssl_) == 1 ? kRecordBytes : 0;
  return kOpenSslBytes + record + input_used_ + output_.capacity();
}

void TlsEngine::release_idle() {
  if (received_ == received_end_) {
    input_.reset();
    received_ = received_end_ = input_used_ = 0;
  }
  if (output_.empty()) output_ = std::vector<std::byte>();
}

void TlsEngine::on_stop(int result) {
  switch (SSL_get_error(ssl_, result)) {
    case SSL_ERROR_WANT_READ:
      readable_ = false;
      return;
    case SSL_ERROR_ZERO_RETURN:
      ended_ = true;
      return;
    default:
      error_ = explain();
  }
}

Error TlsEngine::explain() const {
  if (wrong_key_ && role_ == Role::kClient) {
    return {Errc::kPermissionDenied,
            "the node's key does not match the cluster key of this login: it belongs to another "
            "cluster, the token was rotated, or the connection is intercepted. Nothing was sent"};
  }
  if (plain_peer_) {
    return {Errc::kUnsupported,
            "the server does not support TLS; check that the address is that of a Lignum node"};
  }
  const char* const reason = ERR_reason_error_string(ERR_peek_error());
  return {Errc::kUnavailable, std::string("TLS connection failed: ") +
                                  (reason == nullptr ? "closed by the peer" : reason)};
}

}  // namespace lignum::net
