#pragma once

// The production implementation of Client (client.h), on Boost.Asio. Applications get it from
// Client::connect(); nodes also use it directly, to send requests on behalf of their users.

#include <atomic>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/client.h"
#include "net/client/client_core.h"
#include "net/client/client_socket.h"
#include "net/client/connection_string.h"
#include "net/client/producer/producer.h"
#include "net/client/tail/blocking_tail.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

class RoutingTable;

// Runs three kinds of I/O-free state machines, the *cores*, over real sockets, with one io_context
// on one background thread, called the client's thread. ClientCore routes and retries requests,
// Producer batches appends, and each TailReader implements one tail, which is a merged reader of
// several shards. A *turn* runs a core once and carries out the work that the core asks for.
//
// Owned by the application. producer_mutex_ guards the producer core, which is shared by appending
// threads and the client's thread, and each tail has its own mutex. None of these mutexes is held
// while callbacks run or while another of them is acquired. All other state is confined to the
// client's thread.
class AsioClient final : public AdminClient, private ClientSocket::Events {
 public:
  // Invalid options are reported by start(). If `own_name` is set, the client acts on behalf of
  // other users: each request must name its user (Request.acts_for), and requests that the client
  // originates, such as appends, use `own_name`.
  explicit AsioClient(ClientOptions options, std::string own_name = {});
  ~AsioClient() override;
  AsioClient(const AsioClient&) = delete;
  AsioClient& operator=(const AsioClient&) = delete;

  // Starts the client's thread and connects to the cluster. Fails with kTooManyFiles or kOverloaded
  // if the process has no file descriptor or thread to spare. A client that failed to start can
  // only be destroyed.
  [[nodiscard]] Result<void> start();
  // Returns the reply of the first node that accepted a connection. It never changes, so any thread
  // may call this once start() has succeeded without `connect_later`.
  [[nodiscard]] const std::optional<wire::HelloReply>& first_hello() const { return first_hello_; }
  // As Producer::avoid_shards(). `is_dead` runs on any thread, under the producer's lock.
  void avoid_shards(ShardFilter is_dead) {
    const MutexLock lock(producer_mutex_);
    producer_.avoid_shards(std::move(is_dead));
  }

  // The overridden methods are documented in client.h.
  Result<void> append(std::string_view stream, Record record, AppendCallback done) override;
  Result<void> append_view(std::string_view stream, const BorrowedRecord& record,
                           AppendListener& listener, std::uint64_t tag) override;
  Result<std::size_t> append_views(std::string_view stream, std::span<const BorrowedRecord> records,
                                   AppendListener& listener,
                                   std::span<const std::uint64_t> tags) override;
  Result<AppendAck> append_wait(std::string_view stream, Record record) override;
  Result<AppendAck> append_expecting(std::string_view stream, ShardNumber shard, Offset expected,
                                     std::vector<Record> records) override;
  void flush() override;
  bool flush_for(std::chrono::milliseconds timeout) override;
  std::optional<Error> append_error() override;
  void close() override;
  Result<std::unique_ptr<Tail>> tail(TailOptions options) override;
  // Fails all pending calls, appends and tails, and makes later ones fail immediately. Other
  // threads may keep using the client until close() is called. Thread-safe.
  void cancel();

  [[nodiscard]] std::future<CallResult> send_request_async(wire::Request request,
                                                           std::optional<ShardKey> shard,
                                                           Retry retry, Payload payload) override;
  // Sends `call.request` without waiting for the reply. `call.done` runs on the client's thread
  // within `time_limit`. The callback is dropped if the client is closed before the request starts.
  void start_call(Call call, Duration time_limit);
  // Like tail(), but on behalf of `user`, with its requests charged to `account`, a user name or IP
  // address (Request.account). `metadata` is as in TailReader::Options.
  [[nodiscard]] Result<std::unique_ptr<Tail>> tail_for(
      const std::string& user, TailOptions options, const std::string& account = {},
      std::shared_ptr<const RoutingTable> metadata = nullptr);

  // The time that the client passes to its cores.
  [[nodiscard]] static MonotonicTime monotonic_now();

 private:
  // A tail, and the next time at which its core must run. Used by the client's thread.
  struct OpenTail {
    std::shared_ptr<TailState> state;
    // The user on whose behalf the tail reads. Empty: the client reads as itself.
    std::string user;
    MonotonicTime wakeup = MonotonicTime::max();
    // The user name or IP address that the nodes charge for the tail's requests.
    std::string account{};
    // Set when the application has destroyed the tail, which cancels its requests on the nodes.
    std::shared_ptr<std::atomic<bool>> cancelled = std::make_shared<std::atomic<bool>>(false);
  };

  // ---- Called by the application's threads.
  [[nodiscard]] Result<void> start_thread();
  // Passes one record to the producer.
  [[nodiscard]] Result<void> add(std::string_view stream, const BorrowedRecord& record,
                                 AppendWaiter waiter);
  void wake_if_needed() REQUIRES(producer_mutex_);
  [[nodiscard]] Producer::Now now_for_append() REQUIRES(producer_mutex_);
  void post_turn();

  [[nodiscard]] bool reaches_other_nodes() const override { return !options_.only_endpoints; }

  // ---- Called by the client's thread.
  // Redirects new records to the new stream when a deleted stream's name has been reused.
  void learn_streams(const wire::Response& response);
  void turn();
  [[nodiscard]] bool turn_core(MonotonicTime now);
  [[nodiscard]] bool turn_producer(MonotonicTime now);
  // Delivers the outcomes (results) of appends to the waiting callers. If no other batch is in
  // flight, the outcome of a large batch is delivered in two halves, and appends triggered by the
  // first half are sent before the second is delivered. Otherwise the node and a caller that
  // appends after each acknowledgement would alternate instead of overlapping.
  [[nodiscard]] bool deliver_outcomes();
  void send_batches(std::vector<SendBatch> sends, MonotonicTime now);
  void resolve_for_producer(const std::string& name, MonotonicTime now);
  void init_producer(MonotonicTime now);
  void on_tail_turn_requested(const std::shared_ptr<TailState>& state);
  void turn_tail(OpenTail& tail, MonotonicTime now);
  void apply_effect(ClientCore::Effect effect);
  void arm_timer();
  void fail_all_pending();
  void shut_down();

  void on_connected(SocketId name) override;
  void on_lost(SocketId name, Error error) override;
  void on_bytes(SocketId name) override;
  void on_messages(SocketId name, std::vector<ClientSocket::Message> messages) override;

  const ClientOptions options_;
  const std::string own_name_;
  const Result<ClientAccess> access_;
  // Shared with every tail, so that a tail may outlive the client.
  const std::shared_ptr<boost::asio::io_context> io_;
  boost::asio::executor_work_guard<boost::asio::io_context::executor_type> work_;
  // Created by start(), because the first timer of an io_context opens file descriptors.
  std::unique_ptr<boost::asio::steady_timer> timer_;
  std::thread thread_;
  ClientCore core_;
  std::map<ClientCore::ConnectionId, std::shared_ptr<ClientSocket>> sockets_;
  std::optional<wire::HelloReply> first_hello_;
  std::vector<OpenTail> tails_;
  std::optional<MonotonicTime> timer_at_;
  std::uint64_t next_tail_seed_ = 0;
  // Append requests in flight.
  std::size_t batches_out_ = 0;
  // Outcomes awaiting delivery. `delivered_` records of the first one have been delivered.
  std::vector<AppendOutcome> deliveries_;
  std::size_t delivered_ = 0;

  Mutex producer_mutex_;
  Producer producer_ GUARDED_BY(producer_mutex_);
  bool wake_posted_ GUARDED_BY(producer_mutex_) = false;
  // True while outcomes have been taken from the producer, and not all of their callbacks have
  // returned.
  bool delivering_ GUARDED_BY(producer_mutex_) = false;
  // When the wall clock was last read, and its value.
  MonotonicTime wall_read_at_ GUARDED_BY(producer_mutex_);
  TimeMs wall_read_ GUARDED_BY(producer_mutex_) = 0;
  ConditionVariable progress_;
};

}  // namespace lignum::net
