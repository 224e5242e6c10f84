#include "net/client/asio_client.h"

#include <algorithm>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/system/error_code.hpp>
#include <boost/system/system_error.hpp>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <iterator>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/client_core.h"
#include "net/client/client_socket.h"
#include "net/client/connection_core.h"
#include "net/client/connection_string.h"
#include "net/client/producer/producer.h"
#include "net/client/producer/producer_batch.h"
#include "net/client/producer/producer_shard.h"
#include "net/client/tail/blocking_tail.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/search_request_detection.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch.h"
#include "storage/io/thread_name.h"

namespace lignum::net {

namespace {

// Outcomes of at least this size are reported in two halves if no other batch is in flight.
constexpr std::size_t kHalvedFrom = std::size_t{128} << 10;

std::uint64_t random_seed() {
  std::random_device device;
  return (std::uint64_t{device()} << 32U) ^ device();
}

ClientCore::Options core_options(const ClientOptions& options, const ClientAccess& access,
                                 const std::string& own_name) {
  return {.endpoints = access.endpoints,
          .client_name = options.name,
          .user = access.user,
          .key = access.key,
          .jwt = access.jwt,
          .own_name = own_name,
          .only_endpoints = options.only_endpoints,
          .forward_to = options.forward_to,
          .connect_timeout = options.connect_timeout,
          .backoff = {},
          .seed = random_seed()};
}

Producer::Options producer_options(const ClientOptions& options) {
  Producer::Options producer;
  producer.settings.batch_bytes =
      std::clamp<std::size_t>(options.batch_bytes, 1, kBatchBytesMax - kRecordBytesMax);
  producer.settings.linger = options.linger;
  producer.settings.append_deadline = options.append_deadline;
  producer.settings.stop_at_failure = options.stop_at_failure;
  producer.settings.stop_at_lost_session = options.stop_at_lost_session;
  producer.settings.keep_key_shards = options.keep_key_shards;
  producer.settings.wait_while_halted = options.wait_while_halted;
  producer.settings.codec = codec_from_name(options.compression).value_or(Codec::kNone);
  producer.buffer_bytes_max = options.buffer_bytes_max;
  producer.seed = random_seed();
  return producer;
}

}  // namespace

MonotonicTime AsioClient::monotonic_now() {
  return MonotonicTime(
      std::chrono::duration_cast<Duration>(std::chrono::steady_clock::now().time_since_epoch()));
}

AsioClient::AsioClient(ClientOptions options, std::string own_name)
    : options_(std::move(options)),
      own_name_(std::move(own_name)),
      access_(read_access(options_)),
      io_(std::make_shared<boost::asio::io_context>(1)),
      work_(boost::asio::make_work_guard(*io_)),
      core_(core_options(options_, access_.value_or(ClientAccess{.endpoints = {""}}), own_name_)),
      next_tail_seed_(random_seed()),
      producer_(producer_options(options_)) {}

// NOLINTNEXTLINE(bugprone-exception-escape): only a failing system call could throw here
AsioClient::~AsioClient() { close(); }

void AsioClient::close() {
  CHECK(std::this_thread::get_id() != thread_.get_id());
  if (!thread_.joinable()) {
    return;
  }
  {
    // The reply to a retry decides between a definite failure and an unknown outcome.
    const auto until = std::chrono::steady_clock::now() + std::chrono::seconds(1);
    const MutexLock lock(producer_mutex_);
    producer_.stop_retrying();
    while (producer_.retrying_rejected_batch() && progress_.wait_until(producer_mutex_, until)) {
    }
  }
  boost::asio::post(*io_, [this] { shut_down(); });
  thread_.join();
}

Result<void> AsioClient::start_thread() {
  try {
    timer_ = std::make_unique<boost::asio::steady_timer>(*io_);
    thread_ = std::thread([this] {
      set_thread_name("lignum-client");
      io_->run();
    });
  } catch (const boost::system::system_error& error) {
    const bool no_files = error.code().value() == EMFILE || error.code().value() == ENFILE;
    if (!no_files) {
      return fail(Errc::kOverloaded, "cannot start a client: " + error.code().message());
    }
    return fail(Errc::kTooManyFiles,
                "cannot start a client: too many open files; raise LimitNOFILE= of the service, or "
                "'ulimit -n'");
  } catch (const std::system_error&) {
    return fail(Errc::kOverloaded,
                "cannot start a client: too many threads; raise TasksMax= of the service, or "
                "'ulimit -u'");
  }
  return {};
}

Result<void> AsioClient::start() {
  if (!access_) return std::unexpected(access_.error());
  TRY(start_thread());
  if (options_.connect_later) {
    // The caller does not wait for this connection, but it discovers the other nodes of the
    // cluster.
    boost::asio::post(*io_, [this] {
      core_.start([](const std::optional<Error>&) {}, monotonic_now());
      turn();
    });
    return {};
  }
  std::promise<std::optional<Error>> connected;
  boost::asio::post(*io_, [&] {
    core_.start([&](std::optional<Error> error) { connected.set_value(std::move(error)); },
                monotonic_now());
    turn();
  });
  if (const auto error = connected.get_future().get()) {
    return std::unexpected(*error);
  }
  return {};
}

void AsioClient::cancel() {
  boost::asio::post(*io_, [this] { fail_all_pending(); });
}

void AsioClient::fail_all_pending() {
  const Error error(Errc::kCancelled, "the client was closed");
  core_.stop(error);
  // Tells the producer which of its attempts were never sent.
  for (auto& end : core_.take_ended()) {
    end.done(std::move(end.result));
  }
  {
    const MutexLock lock(producer_mutex_);
    producer_.stop();
  }
  for (const OpenTail& tail : tails_) {
    const MutexLock lock(tail.state->mutex);
    tail.state->core.fail(error);
    tail.state->changed.notify_all();
  }
  turn();
}

void AsioClient::shut_down() {
  fail_all_pending();
  tails_.clear();
  for (const auto& [connection, socket] : sockets_) {
    socket->close();
  }
  timer_->cancel();
  // Queued tasks must not run any more, because they use the client.
  io_->stop();
}

void AsioClient::turn() {
  bool busy = true;
  while (busy) {
    const MonotonicTime now = monotonic_now();
    busy = turn_core(now);
    busy = turn_producer(now) || busy;
    if (!busy) {
      for (const auto& [connection, socket] : sockets_) {
        socket->flush();
      }
      busy = deliver_outcomes();
    }
  }
  arm_timer();
}

bool AsioClient::turn_core(MonotonicTime now) {
  if (core_.next_wakeup() <= now) {
    core_.on_tick(now);
  }
  for (OpenTail& tail : tails_) {
    if (tail.wakeup <= now) {
      turn_tail(tail, now);
    }
  }
  auto effects = core_.take_effects();
  for (auto& effect : effects) {
    apply_effect(std::move(effect));
  }
  auto ended = core_.take_ended();
  for (auto& end : ended) {
    end.done(std::move(end.result));
  }
  return !effects.empty() || !ended.empty();
}

void AsioClient::apply_effect(ClientCore::Effect effect) {
  const ClientCore::ConnectionId connection = effect.connection;
  if (const auto* open = std::get_if<ConnectionCore::OpenSocket>(&effect.what)) {
    ClientSocket::Events& events = *this;
    auto socket = std::make_shared<ClientSocket>(
        *io_, events, SocketId{.connection = connection, .generation = open->generation},
        access_->protection);
    sockets_.insert_or_assign(connection, socket);
    socket->open(open->address);
  } else if (auto* send = std::get_if<ConnectionCore::SendMessage>(&effect.what)) {
    if (const auto found = sockets_.find(connection); found != sockets_.end()) {
      found->second->send(send->request, std::move(send->payload));
    }
  } else if (const auto found = sockets_.find(connection); found != sockets_.end()) {
    found->second->close();
    sockets_.erase(found);
  }
}

bool AsioClient::turn_producer(MonotonicTime now) {
  Producer::Output output;
  {
    const MutexLock lock(producer_mutex_);
    wake_posted_ = false;
    if (producer_.wants_turn() || producer_.next_wakeup() <= now) {
      producer_.turn(now);
    }
    output = producer_.take_output();
    delivering_ = !deliveries_.empty() || !output.outcomes.empty();
  }
  const bool calls = !output.sends.empty() || !output.resolve.empty() || output.init_producer;
  send_batches(std::move(output.sends), now);
  for (const std::string& name : output.resolve) {
    resolve_for_producer(name, now);
  }
  if (output.init_producer) {
    init_producer(now);
  }
  std::ranges::move(output.outcomes, std::back_inserter(deliveries_));
  return calls;
}

bool AsioClient::deliver_outcomes() {
  if (deliveries_.empty()) {
    return false;
  }
  const AppendOutcome& first = deliveries_.front();
  const bool lockstep = deliveries_.size() == 1 && delivered_ == 0 && batches_out_ == 0 &&
                        first.accounted_bytes >= kHalvedFrom && first.waiters.size() > 1;
  if (lockstep) {
    delivered_ = first.waiters.size() / 2;
    first.waiters.deliver_some(first.first, 0, delivered_);
    return true;
  }
  for (const AppendOutcome& outcome : deliveries_) {
    outcome.waiters.deliver_some(outcome.first, std::exchange(delivered_, 0),
                                 outcome.waiters.size());
  }
  deliveries_.clear();
  {
    const MutexLock lock(producer_mutex_);
    delivering_ = false;
  }
  progress_.notify_all();
  return true;
}

void AsioClient::send_batches(std::vector<SendBatch> sends, MonotonicTime now) {
  for (SendBatch& send : sends) {
    Call call = append_call(send);
    call.request.set_acts_for(own_name_);
    ++batches_out_;
    call.done = [this, shard = send.shard, attempt = send.attempt](const CallResult& result) {
      --batches_out_;
      const MutexLock lock(producer_mutex_);
      producer_.on_reply(shard, attempt, result, monotonic_now());
      if (result.error) progress_.notify_all();
    };
    core_.call(std::move(call), now);
  }
}

void AsioClient::resolve_for_producer(const std::string& name, MonotonicTime now) {
  Call call;
  call.request.set_acts_for(own_name_);
  call.request.mutable_resolve()->add_names(name);
  call.on_retry = [this](const Error& error) {
    const MutexLock lock(producer_mutex_);
    producer_.on_setup_retry(error);
  };
  call.deadline = now + options_.append_deadline;
  call.done = [this, name](const CallResult& result) {
    const MutexLock lock(producer_mutex_);
    const auto& streams = result.response.resolve().streams();
    const auto found = std::ranges::find(streams, name, &wire::StreamInfo::name);
    if (result.error) {
      producer_.on_stream_failed(name, *result.error);
    } else if (found == streams.end()) {
      producer_.on_stream_failed(
          name, Error(Errc::kNotFound, "stream '" + name + "' does not exist; create it first"));
    } else {
      producer_.on_stream(*found, now_for_append());
    }
  };
  core_.call(std::move(call), now);
}

void AsioClient::init_producer(MonotonicTime now) {
  Call call;
  call.request.set_acts_for(own_name_);
  call.request.mutable_init_producer();
  call.on_retry = [this](const Error& error) {
    const MutexLock lock(producer_mutex_);
    producer_.on_setup_retry(error);
  };
  call.deadline = now + options_.append_deadline;
  call.done = [this](const CallResult& result) {
    const MutexLock lock(producer_mutex_);
    if (result.error || !result.response.has_init_producer()) {
      producer_.on_identity_failed(monotonic_now());
      return;
    }
    const wire::InitProducerReply& reply = result.response.init_producer();
    producer_.on_identity(ProducerId(reply.producer_id()),
                          static_cast<std::int16_t>(reply.producer_epoch()));
  };
  core_.call(std::move(call), now);
}

void AsioClient::learn_streams(const wire::Response& response) {
  if (!response.has_create_stream() && !response.has_resolve()) return;
  const MutexLock lock(producer_mutex_);
  if (response.has_create_stream()) {
    producer_.on_stream_changed(response.create_stream().stream(), now_for_append());
  }
  for (const wire::StreamInfo& stream : response.resolve().streams()) {
    producer_.on_stream_changed(stream, now_for_append());
  }
}

void AsioClient::on_tail_turn_requested(const std::shared_ptr<TailState>& state) {
  const auto tail = std::ranges::find(tails_, state, &OpenTail::state);
  if (tail == tails_.end()) return;
  const bool abandoned = [&] {
    const MutexLock lock(state->mutex);
    return state->abandoned;
  }();
  if (abandoned) {
    // Replies to its open requests are ignored.
    *tail->cancelled = true;
    tails_.erase(tail);
  } else {
    turn_tail(*tail, monotonic_now());
  }
  turn();
}

void AsioClient::turn_tail(OpenTail& tail, MonotonicTime now) {
  std::vector<TailRequest> requests;
  bool wakes_reader = false;
  {
    const MutexLock lock(tail.state->mutex);
    tail.state->turn_requested = false;
    tail.state->core.turn(now);
    requests = tail.state->core.take_requests();
    tail.wakeup = tail.state->core.next_wakeup();
    // Many replies only advance a closed time, or have no match for the query.
    wakes_reader = !tail.state->reading || !tail.state->core.is_blocked();
  }
  // Under the lock, the reader would wake up only to wait for it.
  if (wakes_reader) tail.state->changed.notify_all();
  for (TailRequest& request : requests) {
    Call call;
    call.request = std::move(request.request);
    call.request.set_acts_for(tail.user);
    call.request.set_account(tail.account);
    // A node's connections outlive its users, whose abandoned long polls would stay in their share.
    if (is_search(call.request) || !tail.user.empty()) call.cancelled = tail.cancelled;
    call.shard = request.shard;
    if (request.shard) core_.suggest_group(*request.shard, request.group);
    call.deadline = request.deadline;
    call.retry = request.retry;
    call.done = [this, weak = std::weak_ptr(tail.state),
                 token = request.token](const CallResult& result) {
      const auto state = weak.lock();
      const auto open = std::ranges::find(tails_, state, &OpenTail::state);
      if (open == tails_.end()) {
        return;
      }
      {
        const MutexLock lock(state->mutex);
        state->core.on_reply(token, result, monotonic_now());
      }
      turn_tail(*open, monotonic_now());
    };
    core_.call(std::move(call), now);
  }
}

void AsioClient::arm_timer() {
  MonotonicTime at = core_.next_wakeup();
  {
    const MutexLock lock(producer_mutex_);
    at = std::min(at, producer_.next_wakeup());
  }
  for (const OpenTail& tail : tails_) {
    at = std::min(at, tail.wakeup);
  }
  if (timer_at_ && *timer_at_ <= at) {
    return;  // the timer fires early enough and is set again then
  }
  if (at == MonotonicTime::max()) {
    return;
  }
  timer_at_ = at;
  timer_->expires_at(std::chrono::steady_clock::time_point(at.time_since_epoch()));
  timer_->async_wait([this](boost::system::error_code error) {
    if (!error) {
      timer_at_.reset();
      turn();
    }
  });
}

void AsioClient::on_connected(SocketId name) {
  core_.on_connected(name.connection, name.generation, monotonic_now());
  turn();
}

void AsioClient::on_lost(SocketId name, Error error) {
  core_.on_lost(name.connection, name.generation, error, monotonic_now());
  turn();
}

void AsioClient::on_bytes(SocketId name) {
  core_.on_bytes(name.connection, name.generation, monotonic_now());
}

void AsioClient::on_messages(SocketId name, std::vector<ClientSocket::Message> messages) {
  for (ClientSocket::Message& message : messages) {
    if (!first_hello_ && message.response.has_hello()) first_hello_ = message.response.hello();
    core_.on_message(name.connection, name.generation, std::move(message.response),
                     std::move(message.payload), monotonic_now());
  }
  turn();
}

void AsioClient::post_turn() {
  boost::asio::post(*io_, [this] { turn(); });
}

}  // namespace lignum::net
