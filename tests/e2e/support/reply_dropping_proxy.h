#pragma once

// A proxy for testing requests whose outcome is unknown to the client.

// Forwards requests from a client to a node and drops selected replies. The node executes the
// request, but the client never learns the result.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <thread>

#include "jepsen/live/process.h"
#include "net/proto/client.pb.h"
#include "net/wire/message_framing.h"
#include "tests/e2e/support/raw_peer.h"

namespace lignum::cluster {

class ReplyDroppingProxy {
 public:
  // What the client observes instead of the reply.
  enum class DropMode : std::uint8_t { kSilence, kClosedConnection };
  struct Options {
    // The node's port on 127.0.0.1.
    std::uint16_t node = 0;
    DropMode manner = DropMode::kSilence;
    // Selects the requests whose replies are dropped; `count` limits their number.
    std::function<bool(const wire::Request&)> strikes;
    std::size_t count = SIZE_MAX;
  };

  // Serves one connection at a time on a background thread until it is destroyed.
  explicit ReplyDroppingProxy(Options options);
  ReplyDroppingProxy(const ReplyDroppingProxy&) = delete;
  ReplyDroppingProxy& operator=(const ReplyDroppingProxy&) = delete;
  ReplyDroppingProxy(ReplyDroppingProxy&&) = delete;
  ReplyDroppingProxy& operator=(ReplyDroppingProxy&&) = delete;
  ~ReplyDroppingProxy();

  [[nodiscard]] std::uint16_t port() const { return port_; }
  // Returns the number of dropped replies.
  [[nodiscard]] std::size_t struck() const { return struck_.load(); }

 private:
  void run();
  void serve(const Handle& client);
  // Returns false if all further replies are to be dropped, and nullopt if the connection ends.
  std::optional<bool> answer(const Handle& client, RawPeer& node,
                             const net::ReceivedMessage& message);
  // Waits until `socket` is readable. Returns false if the proxy is stopping.
  [[nodiscard]] bool wait_for(const Handle& socket) const;

  const Options options_;
  Handle listener_;
  // Becomes readable when the proxy is stopping.
  Handle end_;
  std::uint16_t port_ = 0;
  std::atomic<std::size_t> struck_{0};
  std::thread thread_;
};

}  // namespace lignum::cluster
