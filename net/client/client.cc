// The part of AsioClient that runs in the user's threads. The part that runs in the client's
// thread is in asio_client.cc.

#include "net/client/client.h"

#include <boost/asio/post.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/producer/producer.h"
#include "net/client/producer/producer_batch.h"
#include "net/client/tail/blocking_tail.h"
#include "net/client/tail/tail_reader.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"

namespace lignum {

namespace net {

namespace {

// Record times are in milliseconds, so the wall clock is read at most once per millisecond.
constexpr Duration kWallReadEvery = kMillisecond;

Result<void> check_options(const ClientOptions& options) {
  if (options.endpoints.empty()) {
    return fail(Errc::kInvalidArgument, "a client needs at least one endpoint, host:port");
  }
  if (!codec_from_name(options.compression)) {
    return fail(Errc::kInvalidArgument, "unknown compression '" + options.compression +
                                            "'; expected none, gzip, snappy, lz4 or zstd");
  }
  return {};
}

}  // namespace

Producer::Now AsioClient::now_for_append() {
  const MonotonicTime moment = monotonic_now();
  if (moment - wall_read_at_ >= kWallReadEvery) {
    const auto wall = std::chrono::system_clock::now().time_since_epoch();
    wall_read_ = std::chrono::duration_cast<std::chrono::milliseconds>(wall).count();
    wall_read_at_ = moment;
  }
  return {.moment = moment, .wall = wall_read_};
}

Result<void> AsioClient::add(std::string_view stream, const BorrowedRecord& record,
                             AppendWaiter waiter) {
  const MutexLock lock(producer_mutex_);
  TRY(producer_.append(stream, record, std::move(waiter), now_for_append()));
  wake_if_needed();
  return {};
}

void AsioClient::wake_if_needed() {
  // One wake-up is enough for a burst: the turn serves everything that was appended until then. No
  // wake-up is needed inside a callback, because the current turn continues until there is nothing
  // left to do.
  if (producer_.wants_turn() && !wake_posted_ && std::this_thread::get_id() != thread_.get_id()) {
    wake_posted_ = true;
    post_turn();
  }
}

Result<void> AsioClient::append(std::string_view stream, Record record, AppendCallback done) {
  const std::vector<FieldView> fields = fields_of(record);
  return add(stream, borrow(record, fields),
             {.listener = nullptr, .tag = 0, .callback = std::move(done)});
}

Result<void> AsioClient::append_view(std::string_view stream, const BorrowedRecord& record,
                                     AppendListener& listener, std::uint64_t tag) {
  return add(stream, record, {.listener = &listener, .tag = tag, .callback = {}});
}

Result<std::size_t> AsioClient::append_views(std::string_view stream,
                                             std::span<const BorrowedRecord> records,
                                             AppendListener& listener,
                                             std::span<const std::uint64_t> tags) {
  const MutexLock lock(producer_mutex_);
  const auto now = now_for_append();
  std::size_t count = 0;
  for (; count < records.size(); ++count) {
    const Result<void> queued = producer_.append(
        stream, records[count], {.listener = &listener, .tag = tags[count], .callback = {}}, now);
    if (!queued && count == 0) return std::unexpected(queued.error());
    if (!queued) break;
  }
  wake_if_needed();
  return count;
}

Result<AppendAck> AsioClient::append_wait(std::string_view stream, Record record) {
  CHECK(std::this_thread::get_id() != thread_.get_id());
  const std::vector<FieldView> fields = fields_of(record);
  const BorrowedRecord borrowed = borrow(record, fields);
  // Shared, because the callback may still use the promise after this function has returned.
  const auto outcome = std::make_shared<std::promise<Result<AppendAck>>>();
  auto future = outcome->get_future();
  const AppendCallback done = [outcome](Result<AppendAck> ack) {
    outcome->set_value(std::move(ack));
  };
  const auto deadline = std::chrono::steady_clock::now() + options_.append_deadline;
  {
    const MutexLock lock(producer_mutex_);
    while (true) {
      const auto added = producer_.append(
          stream, borrowed, {.listener = nullptr, .tag = 0, .callback = done}, now_for_append());
      if (added) {
        break;
      }
      if (added.error().code() != Errc::kOverloaded) {
        return std::unexpected(added.error());
      }
      if (!progress_.wait_until(producer_mutex_, deadline)) {
        return fail(Errc::kTimeout, "the append buffer stayed full until the deadline");
      }
    }
    wake_if_needed();
  }
  return future.get();
}

Result<AppendAck> AsioClient::append_expecting(std::string_view stream, ShardNumber shard,
                                               Offset expected, std::vector<Record> records) {
  TRY_ASSIGN(info, resolve(stream));
  const auto outcome = std::make_shared<std::promise<Result<AppendAck>>>();
  auto future = outcome->get_future();
  AppendCallback done = [outcome](Result<AppendAck> ack) { outcome->set_value(std::move(ack)); };
  {
    const MutexLock lock(producer_mutex_);
    producer_.on_stream(info, now_for_append());
    // Needed even if the next call fails: other records may have waited for the stream.
    wake_if_needed();
    TRY(producer_.append_expecting(stream, shard, expected, records,
                                   {.listener = nullptr, .tag = 0, .callback = std::move(done)},
                                   now_for_append()));
    wake_if_needed();
  }
  return future.get();
}

void AsioClient::flush() {
  while (!flush_for(std::chrono::hours(1))) {
  }
}

bool AsioClient::flush_for(std::chrono::milliseconds timeout) {
  CHECK(std::this_thread::get_id() != thread_.get_id());
  const auto until = std::chrono::steady_clock::now() + timeout;
  const MutexLock lock(producer_mutex_);
  producer_.flush();
  wake_if_needed();
  while (!producer_.idle() || delivering_) {
    if (!progress_.wait_until(producer_mutex_, until)) {
      return false;
    }
    // Records that were staged or waiting when flush() was called must not linger either.
    producer_.flush();
    wake_if_needed();
  }
  return true;
}

std::optional<Error> AsioClient::append_error() {
  const MutexLock lock(producer_mutex_);
  return producer_.error();
}

Result<std::unique_ptr<Tail>> AsioClient::tail(TailOptions options) {
  return tail_for({}, std::move(options));
}

Result<std::unique_ptr<Tail>> AsioClient::tail_for(const std::string& user, TailOptions options,
                                                   const std::string& account,
                                                   std::shared_ptr<const RoutingTable> metadata) {
  CHECK(std::this_thread::get_id() != thread_.get_id());
  const auto check = std::exchange(options.while_opening, nullptr);
  TailReader::Options reader{.tail = std::move(options),
                             .request_timeout = options_.request_timeout,
                             .backoff = {},
                             .seed = 0,
                             .metadata = std::move(metadata)};
  const auto state = std::make_shared<TailState>(std::move(reader));
  boost::asio::post(*io_, [this, state, user, account] {
    tails_.push_back({.state = state, .user = user, .wakeup = MonotonicTime(), .account = account});
    turn();
  });
  // The tail keeps the io_context alive. After the client is destroyed, posted tasks are not run.
  auto tail = std::make_unique<BlockingTail>(state, [this, io = io_, state] {
    boost::asio::post(*io, [this, state] { on_tail_turn_requested(state); });
  });
  TRY(tail->wait_for_start_position(check));
  return tail;
}

std::future<CallResult> AsioClient::send_request_async(wire::Request request,
                                                       std::optional<ShardKey> shard, Retry retry,
                                                       Payload payload) {
  CHECK(std::this_thread::get_id() != thread_.get_id());
  const auto reply = std::make_shared<std::promise<CallResult>>();
  start_call({.request = std::move(request),
              .payload = std::move(payload),
              .shard = shard,
              .retry = retry,
              .done = [reply](CallResult result) { reply->set_value(std::move(result)); }},
             options_.request_timeout);
  return reply->get_future();
}

void AsioClient::start_call(Call call, Duration time_limit) {
  call.done = [this, done = std::move(call.done)](CallResult result) {
    learn_streams(result.response);
    done(std::move(result));
  };
  boost::asio::post(*io_, [this, call = std::move(call), time_limit]() mutable {
    const MonotonicTime now = monotonic_now();
    call.deadline = now + time_limit;
    core_.call(std::move(call), now);
    turn();
  });
}

}  // namespace net

std::vector<std::byte> to_bytes(std::string_view text) {
  const auto bytes = std::as_bytes(std::span(text.data(), text.size()));
  return {bytes.begin(), bytes.end()};
}

Result<std::unique_ptr<Client>> Client::connect(ClientOptions options) {
  TRY(net::check_options(options));
  auto client = std::make_unique<net::AsioClient>(std::move(options));
  TRY(client->start());
  return client;
}

}  // namespace lignum
