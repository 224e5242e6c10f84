#pragma once

// One end of an encrypted connection (TLS), without the socket. It wraps OpenSSL for TlsSession and
// for clients, and only consumes and produces bytes. It never blocks and reads no clock, so tests
// can cut and change every byte.
//
//     socket --prepare(), commit()--> [engine] --read()--> plaintext
//     socket <--output(), sent()----- [engine] <--write()-- plaintext
//
// Memory: the engine buffers at most kInputBytes of received data, and little more than
// `output_max` bytes of unsent data. At these limits wants_input() is false and write() consumes
// nothing. An idle connection holds about 20 KiB inside OpenSSL.

#include <openssl/types.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

// The server name (SNI) that Lignum's own programs request when they connect to a node.
inline constexpr std::string_view kNodeServerName = "lignum";

// The public keys (ClusterKeys::public_key()) that are accepted in the certificate of the peer, the
// other end of the connection.
using PeerKeys = std::vector<std::string>;

// Returns an OpenSSL context with the settings that all connections share: no tickets, no early
// data, no renegotiation, and key exchange groups and AEAD cipher suites that the configuration of
// the machine cannot change. Engines with this context accept a certificate if its public key is in
// their PeerKeys, and check no certificate authority.
[[nodiscard]] std::shared_ptr<SSL_CTX> make_tls_context();
// Like make_tls_context(), for connections between Lignum's own programs: TLS 1.3 only, with
// Ed25519 keys.
[[nodiscard]] std::shared_ptr<SSL_CTX> make_node_context();

class TlsEngine {
 public:
  static constexpr std::size_t kInputBytes = std::size_t{64} << 10;
  // The default for `output_max`.
  static constexpr std::size_t kOutputMax = std::size_t{64} << 10;
  // The maximum plaintext size of a TLS record.
  static constexpr std::size_t kRecordBytes = std::size_t{16} << 10;

  enum class Role : std::uint8_t { kClient, kServer };

  // The peer's certificate must have one of `peer_keys`. A server also accepts clients without a
  // certificate.
  TlsEngine(std::shared_ptr<SSL_CTX> context, Role role, PeerKeys peer_keys,
            std::size_t output_max = kOutputMax);
  ~TlsEngine();
  TlsEngine(const TlsEngine&) = delete;
  TlsEngine& operator=(const TlsEngine&) = delete;

  // True if the input buffer has room. Otherwise handshake() or read() must consume input first.
  [[nodiscard]] bool wants_input() const { return received_end_ - received_ < kInputBytes; }
  // Returns space for at least one byte, which the caller fills from the socket. Requires
  // wants_input().
  [[nodiscard]] std::span<std::byte> prepare();
  // Reports that the first `bytes` of that space were filled from the socket.
  void commit(std::size_t bytes);

  // Continues the handshake with what was received. Returns true once it is complete. Until then,
  // call it again after each commit() and send output(); error() reports a failure.
  [[nodiscard]] bool handshake();
  // True if the handshake is complete and the peer has proved that it has one of `peer_keys`.
  [[nodiscard]] bool peer_has_key() const;

  // Decrypts into `space` and returns the number of bytes. A short read means that no input is
  // left. Like write(), only valid after the handshake.
  [[nodiscard]] std::size_t read(std::span<std::byte> space);
  // False if read() would certainly return 0.
  [[nodiscard]] bool readable() const { return readable_ && !error_ && !ended_; }
  // True if write() would consume at least one byte.
  [[nodiscard]] bool wants_output() const { return !error_ && output().size() < output_max_; }
  // Encrypts the buffers in order, and returns the number of bytes consumed.
  [[nodiscard]] std::size_t write(std::span<const Bytes> buffers);
  // Sends close_notify. Without it, the peer treats the connection's data as truncated.
  void close();

  // The encrypted bytes to send next. Valid until the next call of another method.
  [[nodiscard]] Bytes output() const { return Bytes(output_).subspan(output_begin_); }
  // Reports that the first `bytes` of output() were sent.
  void sent(std::size_t bytes);
  // Moves the output to the caller, who sends it later. `spare` must be empty and becomes the new
  // output buffer. Must not be called while output() is partly sent.
  [[nodiscard]] std::vector<std::byte> take_output(std::vector<std::byte> spare);

  // True if the peer has sent close_notify. The peer may still read what this end sends.
  [[nodiscard]] bool ended() const { return ended_; }
  // Returns the error that made the connection unusable, or nullopt. The code is kPermissionDenied
  // if the peer's key is not in `peer_keys`.
  [[nodiscard]] const std::optional<Error>& error() const { return error_; }

  // True if an input or output buffer is allocated.
  [[nodiscard]] bool holds_buffer() const { return input_ != nullptr || output_.capacity() > 0; }
  // An estimate of the memory in use, including OpenSSL's.
  [[nodiscard]] std::size_t buffer_bytes() const;
  // Frees empty buffers.
  void release_idle();

 private:
  // Connects OpenSSL with the buffers.
  struct Pipe;
  friend struct Pipe;
  friend std::shared_ptr<SSL_CTX> make_tls_context();

  void encrypt(Bytes record);
  // Handles the result of a call that did not succeed.
  void on_stop(int result);
  [[nodiscard]] Error explain() const;

  // Declared before ssl_, which uses it.
  const std::shared_ptr<SSL_CTX> context_;
  const Role role_;
  const PeerKeys peer_keys_;
  const std::size_t output_max_;
  std::unique_ptr<std::byte[]> input_;
  std::size_t received_ = 0;
  std::size_t received_end_ = 0;
  // The part of input_ that was ever written.
  std::size_t input_used_ = 0;
  std::vector<std::byte> output_;
  std::size_t output_begin_ = 0;
  bool handshake_done_ = false;
  bool readable_ = false;
  bool ended_ = false;
  bool closed_ = false;
  bool wrong_key_ = false;
  bool has_received_ = false;
  // The peer's first byte does not start a TLS record.
  bool plain_peer_ = false;
  std::optional<Error> error_;
  SSL* ssl_;
};

}  // namespace lignum::net
