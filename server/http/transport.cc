#include "server/http/transport.h"

#include <sys/socket.h>
#include <sys/types.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/payload.h"

namespace lignum::server::http {

namespace {

// Converts the result of send() or recv(). `blocked` is the status if the call has to be repeated.
Transport::Transfer transfer_of(ssize_t result, Transport::Status blocked) {
  if (result > 0) return {.bytes = static_cast<std::size_t>(result)};
  const bool again = result < 0 && (errno == EAGAIN || errno == EINTR);
  return {.status = again ? blocked : Transport::Status::kClosed};
}

Transport::Transfer send_to_socket(int socket, Bytes bytes, bool more) {
  const int flags = MSG_NOSIGNAL | MSG_DONTWAIT | (more ? MSG_MORE : 0);
  return transfer_of(::send(socket, bytes.data(), bytes.size(), flags),
                     Transport::Status::kWantWrite);
}

Transport::Transfer receive_from_socket(int socket, std::span<std::byte> buffer,
                                        std::size_t bytes_max) {
  return transfer_of(
      ::recv(socket, buffer.data(), std::min(buffer.size(), bytes_max), MSG_DONTWAIT),
      Transport::Status::kWantRead);
}

}  // namespace

Transport::Transfer Transport::read(std::string& input, std::size_t bytes_max) {
  if (tls_ == nullptr) {
    std::array<char, kChunkBytes> chunk;
    const Transfer received =
        receive_from_socket(socket_, std::as_writable_bytes(std::span(chunk)), bytes_max);
    input.append(chunk.data(), received.bytes);
    return received;
  }
  if (tls_->ended() || tls_->error()) return {.status = Status::kClosed};
  // Handshake messages that did not fit into the socket earlier.
  if (const Status flushed = unsent_ == 0 ? flush(false) : Status::kOk; flushed != Status::kOk) {
    return {.status = flushed};
  }
  Transfer received =
      receive_from_socket(socket_, tls_->prepare(), std::min(bytes_max, kChunkBytes));
  tls_->commit(received.bytes);
  if (received.status == Status::kOk) received = decrypt(input);
  tls_->release_idle();
  return received;
}

Transport::Transfer Transport::decrypt(std::string& input) {
  const std::size_t before = input.size();
  while (tls_->handshake() && tls_->readable()) {
    std::array<char, kChunkBytes> chunk;
    input.append(chunk.data(), tls_->read(std::as_writable_bytes(std::span(chunk))));
  }
  const Status flushed = unsent_ == 0 ? flush(false) : Status::kOk;
  if (input.size() > before) return {.bytes = input.size() - before};
  if (tls_->ended() || tls_->error()) return {.status = Status::kClosed};
  return {.status = flushed == Status::kOk ? Status::kWantRead : flushed};
}

Transport::Transfer Transport::write(std::string_view bytes, bool more) {
  const Bytes all = std::as_bytes(std::span(bytes));
  if (tls_ == nullptr) return send_to_socket(socket_, all, more);
  if (unsent_ == 0) {
    const Bytes chunk = all.first(std::min(all.size(), kChunkBytes));
    unsent_ = tls_->write(std::span(&chunk, 1));
    if (unsent_ == 0 || tls_->error()) return {.status = Status::kClosed};
  }
  if (const Status flushed = flush(more); flushed != Status::kOk) return {.status = flushed};
  tls_->release_idle();
  return {.bytes = std::exchange(unsent_, 0)};
}

Transport::Status Transport::flush(bool more) {
  while (!tls_->output().empty()) {
    const Transfer sent = send_to_socket(socket_, tls_->output(), more);
    if (sent.status != Status::kOk) return sent.status;
    tls_->sent(sent.bytes);
  }
  return Status::kOk;
}

void Transport::shutdown() {
  if (tls_ != nullptr) {
    tls_->close();
    static_cast<void>(flush(false));
    tls_ = nullptr;
  }
  ::shutdown(socket_, SHUT_WR);
}

}  // namespace lignum::server::http
