#pragma once

// The network of the cluster simulator: SimNetwork, and the links between its hosts. Simulated
// clients reach nodes over byte streams, and nodes send each other single messages. A host is a
// simulated node or client. In this file a stream is a TCP-like connection, not a log.

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <vector>

#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

// The delays and fault rates of a link. Durations are in microseconds, and rates are occurrences
// per million deliveries.
struct LinkConditions {
  Duration delay_min{50};
  Duration delay_max{500};
  // Tail latency: at this rate, a delivery takes up to `tail` longer.
  std::uint32_t tail_rate = 0;
  Duration tail = 50 * kMillisecond;
  // The rate of packet loss. An affected message is lost. Affected bytes of a stream arrive late
  // instead, because TCP sends them again.
  std::uint32_t loss_rate = 0;
  // For messages only: the rates at which a message is delivered twice, an old message is delivered
  // again, and a message is reordered.
  std::uint32_t duplicate_rate = 0;
  std::uint32_t replay_rate = 0;
  std::uint32_t reorder_rate = 0;
  // The rate at which a bit flips without being noticed by the network.
  std::uint32_t corrupt_rate = 0;
  // For streams only: the rate at which the connection breaks.
  std::uint32_t reset_rate = 0;
};

// The network link from one host to another, and its faults.
//
// SimNetwork has one for every ordered pair of hosts, so partitions can be asymmetric. Rates are
// per million.
struct Link {
  LinkConditions link_conditions;
  // While true, nothing gets through.
  bool cut = false;
  // Nothing gets through until this time.
  MonotonicTime clogged_until;
  // The arrival time of the latest in-order message. Later in-order messages do not arrive earlier.
  MonotonicTime last_arrival;
  // One earlier message of each kind, to be sent again by `replay_rate`. One per kind, so that rare
  // kinds are repeated as often as others.
  std::map<std::size_t, std::vector<std::byte>> remembered;

  [[nodiscard]] bool blocked(MonotonicTime now) const { return cut || now < clogged_until; }
};

using HostNumber = std::uint32_t;
using StreamNumber = std::uint64_t;

// Receives the events of a host on the network.
class StreamHandler {
 public:
  virtual ~StreamHandler() = default;
  // The stream is open. Called at both ends.
  virtual void on_stream_opened(StreamNumber stream) = 0;
  virtual void on_stream_bytes(StreamNumber stream, std::vector<std::byte> bytes) = 0;
  // The stream was refused, has broken, or was closed by the other end.
  virtual void on_stream_closed(StreamNumber stream) = 0;
  // A message from another node.
  virtual void on_message(std::vector<std::byte> bytes) = 0;
};

// How a host dies.
enum class Death : std::uint8_t {
  kReset,   // the process dies, and the machine closes its connections
  kSilent,  // the machine dies
};

// The simulated network: streams of bytes, like TCP connections, and single messages, over links
// with faults.
//
// Hosts are numbered: nodes first, then clients. Every ordered pair of hosts has a Link. A stream
// never loses or reorders bytes, but they may arrive late, in other chunks or with a flipped bit,
// or the stream may break. While a link is blocked, its bytes wait, and after some time the stream
// breaks. A message between nodes may be lost, duplicated, delayed, reordered, repeated much later,
// or have a flipped bit. When a host dies, its streams end: the other end learns that at once or,
// after a power cut, only when the host is up again and something is sent to it.
//
// Owned by a Run (one simulation). Each host has a StreamHandler. Handlers are called from
// simulator events, never during their own calls to the network. A handler must outlive the network
// or leave it with die().
class SimNetwork {
 public:
  // Limit for the bytes that wait in one direction of a stream. Above it the stream breaks.
  static constexpr std::size_t kHeldBytesMax = std::size_t{64} << 20;

  SimNetwork(World& world, std::size_t hosts);

  [[nodiscard]] std::size_t hosts() const { return hosts_.size(); }
  [[nodiscard]] Link& link(HostNumber from, HostNumber to) {
    return links_[from * hosts_.size() + to];
  }
  // Brings `host` up, with `user` as the handler of its events. Nodes listen, clients connect.
  void join(HostNumber host, StreamHandler& user);
  // Takes `host` down, with its ends of all streams, until join() is called again.
  void die(HostNumber host, Death death);

  // Opens a stream. The result is reported by on_stream_opened or on_stream_closed.
  StreamNumber connect(HostNumber from, HostNumber to);
  // Like connect(), but a flipped bit breaks the stream, as with TLS. For protocols that have no
  // checksums of their own.
  StreamNumber connect_with_tls(HostNumber from, HostNumber to);
  // Sends bytes from the end at `host`. Does nothing if that end is closed.
  void send(HostNumber host, StreamNumber stream, std::vector<std::byte> bytes);
  // Closes the end at `host`. The other end is notified after it has received all pending bytes.
  void close(HostNumber host, StreamNumber stream);

  // Sends one message to another host; it may be lost. `kind` is any number that identifies the
  // type of the message; the link keeps one old message of each kind to replay. Returns false if
  // the link is blocked or the host is down.
  bool send_message(HostNumber from, HostNumber to, std::vector<std::byte> bytes,
                    std::size_t kind = 0);

  // Unblocks all links.
  void heal();

 private:
  enum class ItemKind : std::uint8_t { kOpen, kBytes, kClose };
  struct Item {
    ItemKind kind = ItemKind::kBytes;
    std::vector<std::byte> bytes;
  };
  // The bytes on their way to one end.
  struct Direction {
    // The items that wait while the link is blocked.
    std::deque<Item> held;
    std::size_t held_bytes = 0;
    MonotonicTime held_since;
    MonotonicTime last_arrival;
    bool open = false;  // the receiving end is open
  };
  struct Stream {
    // The end that connected, and the end that listens.
    std::array<HostNumber, 2> ends{};
    std::array<Direction, 2> to;
    bool has_tls = false;
    // Bytes may have been dropped. With TLS, no later ones are delivered.
    bool broken = false;
  };
  struct Host {
    StreamHandler* user = nullptr;
    Death death = Death::kReset;
  };

  [[nodiscard]] Link& link_to(const Stream& stream, std::size_t end) {
    return link(stream.ends.at(1 - end), stream.ends.at(end));
  }
  void flip_random_bit(std::vector<std::byte>& bytes);
  void pass_message(HostNumber from, HostNumber to, std::vector<std::byte> bytes);
  [[nodiscard]] Duration draw_delay(const LinkConditions& link_conditions);
  void enqueue(StreamNumber number, std::size_t end, Item item);
  // Sends an item over the link.
  void pass(StreamNumber number, std::size_t end, Item item);
  void arrive(StreamNumber number, std::size_t end, Item item);
  void deliver(Stream& stream, StreamNumber number, std::size_t end, Item item);
  void accept(StreamNumber number, Stream& stream);
  // Sends the held items if the link is free again.
  void retry(StreamNumber number, std::size_t end);
  // Closes the stream and notifies both ends.
  void break_stream(StreamNumber number);
  void forget_if_closed(StreamNumber number);

  World& world_;
  Random random_;
  std::vector<Host> hosts_;
  std::vector<Link> links_;
  StreamNumber next_stream_ = 1;
  std::map<StreamNumber, Stream> streams_;
};

}  // namespace lignum::jepsen
