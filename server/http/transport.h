#pragma once

// Non-blocking reads and writes on an HTTP client's socket, with or without TLS.
//
// The caller does the waiting: the I/O thread with Asio, a worker with poll(). So an encrypted
// connection needs no thread, descriptor or buffer between the socket and its handler.

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "net/tls/tls_engine.h"

namespace lignum::server::http {

// Owns neither the socket nor the TLS engine. Used by one thread at a time.
class Transport {
 public:
  // After kWantRead or kWantWrite, the caller waits until the socket is readable or writable, and
  // calls again.
  enum class Status : std::uint8_t { kOk, kWantRead, kWantWrite, kClosed };
  struct Transfer {
    Status status = Status::kOk;
    // Plaintext bytes; at least 1 if the status is kOk, otherwise 0.
    std::size_t bytes = 0;
  };

  // The most that one call takes from the socket, or encrypts.
  static constexpr std::size_t kChunkBytes = net::TlsEngine::kRecordBytes;

  // `tls` is null for plaintext.
  Transport(int socket, net::TlsEngine* tls) : socket_(socket), tls_(tls) {}

  [[nodiscard]] int socket() const { return socket_; }

  // Takes up to `bytes_max` bytes from the socket and appends the plaintext to `input`. That can be
  // more than `bytes_max`, by up to one TLS record. Also performs the TLS handshake.
  [[nodiscard]] Transfer read(std::string& input, std::size_t bytes_max);
  // Sends a prefix of `bytes`, which must not be empty. After kWantWrite the next call must pass
  // the same bytes, as for SSL_write(). `more`: another write follows at once (MSG_MORE).
  [[nodiscard]] Transfer write(std::string_view bytes, bool more);
  // Signals the end of the output to the client. Later reads return undecrypted bytes.
  void shutdown();

 private:
  // Decrypts everything that the engine has received.
  [[nodiscard]] Transfer decrypt(std::string& input);
  // Sends the engine's output.
  [[nodiscard]] Status flush(bool more);

  int socket_;
  net::TlsEngine* tls_;
  // Plaintext bytes of the write whose ciphertext is still in the engine.
  std::size_t unsent_ = 0;
};

}  // namespace lignum::server::http
