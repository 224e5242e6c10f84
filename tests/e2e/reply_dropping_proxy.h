#pragma once

// Stands between a client and a node, and keeps some of the node's answers to itself: the node does
// what it was asked to, and the client never hears of it.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <thread>

#include "jepsen/live/process.h"
#include "net/proto/client.pb.h"
#include "net/wire/message.h"
#include "tests/e2e/raw_peer.h"

namespace lignum::cluster {

class ReplyDroppingProxy {
 public:
  // What the client sees instead of the answer.
  enum class DropMode : std::uint8_t { kSilence, kClosedConnection };
  struct Options {
    // Of the node, on 127.0.0.1.
    std::uint16_t node = 0;
    DropMode manner = DropMode::kSilence;
    // Requests whose answers are kept back, and how many of them at most.
    std::function<bool(const wire::Request&)> strikes;
    std::size_t count = SIZE_MAX;
  };

  // Serves one connection after the other, on a thread of its own, until it is destroyed.
  explicit ReplyDroppingProxy(Options options);
  ReplyDroppingProxy(const ReplyDroppingProxy&) = delete;
  ReplyDroppingProxy& operator=(const ReplyDroppingProxy&) = delete;
  ReplyDroppingProxy(ReplyDroppingProxy&&) = delete;
  ReplyDroppingProxy& operator=(ReplyDroppingProxy&&) = delete;
  ~ReplyDroppingProxy();

  [[nodiscard]] std::uint16_t port() const { return port_; }
  // Answers that were kept back.
  [[nodiscard]] std::size_t struck() const { return struck_.load(); }

 private:
  void run();
  void serve(const Handle& client);
  // Returns false if the client gets no answers from now on, and nothing if the connection ends.
  std::optional<bool> answer(const Handle& client, RawPeer& node,
                             const net::ReceivedMessage& message);
  // False once the proxy is to end.
  [[nodiscard]] bool wait_for(const Handle& socket) const;

  const Options options_;
  Handle listener_;
  // Readable once the proxy is to end.
  Handle end_;
  std::uint16_t port_ = 0;
  std::atomic<std::size_t> struck_{0};
  std::thread thread_;
};

}  // namespace lignum::cluster
