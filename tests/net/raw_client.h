#pragma once

// A minimal protocol client for testing the server with valid and invalid input.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/message_framing.h"
#include "raft/base/payload.h"

namespace lignum::net {

// A client on one blocking socket that can send arbitrary bytes, including invalid ones. Every call
// fails after kDeadlineSeconds.
class RawClient {
 public:
  static constexpr int kDeadlineSeconds = 20;

  struct Message {
    wire::Response response;
    Payload payload;
  };

  // Connects to 127.0.0.1.
  explicit RawClient(std::uint16_t port);
  ~RawClient();
  RawClient(RawClient&& other) noexcept;
  RawClient& operator=(RawClient&&) = delete;
  RawClient(const RawClient&) = delete;
  RawClient& operator=(const RawClient&) = delete;

  // Returns false if the peer has closed the connection.
  bool send(Bytes bytes);
  bool send(const wire::Request& request, const Payload& payload = {});
  // Returns nothing if the peer has closed the connection, or on timeout.
  std::optional<Message> receive();
  std::optional<Message> call(const wire::Request& request, const Payload& payload = {});
  // Sends a hello and waits for the reply.
  bool handshake();
  // Discards input until the peer closes the connection. Returns false on timeout.
  bool wait_closed();
  void close();

 private:
  int socket_;
  MessageReader reader_{MessageLimits{.message_bytes_max = std::size_t{64} << 20}};
};

// Returns a request to which TestHandler replies immediately.
[[nodiscard]] wire::Request stat_request(std::uint64_t id);

}  // namespace lignum::net
