#pragma once

// Runs Kafka sessions on a simulated node, without threads, sockets or a real clock
// (tests/server/sim_node.h).

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/rpc_session.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/host/data_directory.h"
#include "server/kafka/broker.h"
#include "server/kafka/kafka_session.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "storage/io/file.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/memory_log.h"
#include "tests/server/sim_node.h"

namespace lignum::server::kafka {

// Returns a Cell with in-memory logs. They do not survive a restart of the node.
inline testing::Cell cell_in_memory() {
  testing::Cell cell;
  cell.logs.make = [](storage::Directory&, const MakeLogRequest&) { return Result<void>(); };
  cell.logs.open = [](storage::Directory&, const OpenLogRequest&) -> Result<OpenedLog> {
    return OpenedLog{
        .log = std::make_unique<testing::MemoryLog>(std::make_shared<testing::MemoryDisk>()),
        .warnings = {}};
  };
  return cell;
}

// A Broker on a simulated node. Cluster requests go to the same node and are not retried.
class MemoryBroker final : net::RequestHandler {
 public:
  // `node` must have started. `pass` advances time for it and the rest of its cluster.
  MemoryBroker(testing::SimNode& node, CopyableFunction<void(Duration)> pass,
               const net::ServerSession::Options& options = {})
      : pass_time(std::move(pass)),
        context{.router = node.host().router(),
                .resources = node.host().resources(),
                .info = {},
                .address_of = [](NodeId /*node*/) { return "sim:7400"; },
                .thread_cpu_time = [this] { return cpu_time += cpu_step; }},
        shared(std::make_shared<net::RpcSession::Shared>(
            options, static_cast<net::RequestHandler&>(*this))) {}

  [[nodiscard]] std::size_t held() const { return shared->options.budgets.memory.usage().held; }

  const CopyableFunction<void(Duration)> pass_time;
  // The simulated CPU clock advances by `cpu_step` whenever it is read.
  Duration cpu_time{}, cpu_step{};
  const ServiceContext context;
  const std::shared_ptr<net::RpcSession::Shared> shared;
  Broker broker{
      .node = context,
      .is_open = [] { return true; },
      .serve = std::bind_front(dispatch, std::cref(context)),
      .call_cluster = [this](net::Call call, Duration limit) { ask(std::move(call), limit); },
      .note = [](const auto& /*caller*/, const auto& /*event*/) {},
      .warn = [](const std::string& /*text*/) {},
      .defaults = {.shards = 2},
      .cluster_id = "sim"};

 private:
  void ask(net::Call call, Duration time_limit) {
    call.request.set_deadline_ms(static_cast<std::uint32_t>(to_millis(time_limit)));
    Caller caller = Caller::node();
    caller.acts_for = call.request.acts_for();
    dispatch(context, {.request = std::move(call.request), .payload = {}, .caller = caller},
             [done = std::move(call.done)](const ServiceReply& answer) {
               done({.error = net::failure_of(answer.response),
                     .response = answer.response,
                     .payload = {}});
             });
  }
  void handle(const net::RequestContext& /*context*/, wire::Request /*request*/,
              Payload /*payload*/, net::Reply /*reply*/) override {}
};

// A local, encrypted connection that drives its session as a real one does. Waiting for a response
// advances time by up to a minute.
class MemoryClient final : public TestClient {
 public:
  explicit MemoryClient(MemoryBroker& node, std::string peer = "client:1")
      : node_(node),
        session_(node.broker, node.shared,
                 {.peer = std::move(peer), .local = true, .encrypted = true, .closed = closed_},
                 [this] { awake_ = true; }) {}
  ~MemoryClient() override {
    *closed_ = true;
    session_.close();
  }

  void write(std::string_view bytes) override {
    unread_ += bytes;
    run();
  }
  // Runs the session until it can make no progress without time passing.
  void run() {
    for (bool busy = true; busy && !ended_;) {
      if (!unread_.empty() && session_.wants_read()) feed();
      if (std::exchange(awake_, false) && session_.advance()) awake_ = true;
      node_.pass_time(Duration::zero());
      busy = awake_ || (!unread_.empty() && session_.wants_read());
    }
  }
  void tick() {
    ended_ = ended_ || session_.on_tick(node_.context.router.now().monotonic);
    run();
  }
  // Returns the session's pending output, up to `bytes_max` bytes.
  std::string take(std::size_t bytes_max = std::size_t{1} << 20) {
    run();
    std::array<Bytes, 8> buffers;
    std::string bytes;
    for (const Bytes chunk : std::span(buffers).first(session_.output(buffers))) {
      CHECK(!chunk.empty());
      bytes.append(reinterpret_cast<const char*>(chunk.data()),
                   std::min(chunk.size(), bytes_max - bytes.size()));
    }
    if (!bytes.empty()) session_.sent(bytes.size());
    return bytes;
  }
  void drain() {
    session_.drain();
    awake_ = true;
  }
  [[nodiscard]] bool ended() const { return ended_ || session_.finished(); }
  [[nodiscard]] KafkaSession& session() { return session_; }

 private:
  void feed() {
    const std::span<std::byte> space = session_.prepare();
    CHECK(!space.empty());
    const std::size_t bytes = unread_.copy(reinterpret_cast<char*>(space.data()), space.size());
    unread_.erase(0, bytes);
    session_.commit(bytes);
    awake_ = true;
  }
  std::string read() override {
    for (int i = 0; i < 6000; ++i) {
      std::string bytes = take();
      if (!bytes.empty() || ended()) return bytes;
      node_.pass_time(10 * kMillisecond);
      tick();
    }
    throw std::runtime_error("the node does not reply");
  }

  MemoryBroker& node_;
  const std::shared_ptr<std::atomic<bool>> closed_ = std::make_shared<std::atomic<bool>>(false);
  KafkaSession session_;
  std::string unread_;
  bool awake_ = false;
  bool ended_ = false;
};

}  // namespace lignum::server::kafka
