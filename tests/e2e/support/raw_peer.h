#pragma once

// A TCP client that can send arbitrary bytes, including protocol violations.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "jepsen/live/process.h"
#include "net/proto/client.pb.h"
#include "net/wire/message_framing.h"
#include "raft/base/payload.h"

namespace lignum::cluster {

// Not thread-safe. Reads block for at most their timeout.
class RawPeer {
 public:
  // Connects to 127.0.0.1. Aborts the test if the connection fails.
  explicit RawPeer(std::uint16_t port);

  // Returns false if the server has closed the connection.
  bool send(Bytes bytes);
  bool send(std::string_view text);
  bool send(const wire::Request& request, Bytes payload = {});
  // Returns the next response, or nullopt on timeout or if the server closes the connection.
  std::optional<wire::Response> receive(std::chrono::milliseconds patience = kPatience);
  // Returns the payload of the response that was received last.
  [[nodiscard]] const Payload& payload() const { return payload_; }
  // Performs a valid handshake.
  bool handshake();
  // Returns true if the server closes the connection within `patience`. Discards incoming messages.
  bool closed_within(std::chrono::milliseconds patience);

 private:
  // Returns false at the end of the stream or on timeout.
  bool read_some(std::chrono::milliseconds patience);

  Handle socket_;
  net::MessageReader reader_{net::MessageLimits{}};
  Payload payload_;
  bool closed_ = false;
};

}  // namespace lignum::cluster
