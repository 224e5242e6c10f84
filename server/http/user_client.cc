#include "server/http/user_client.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/asking_client.h"
#include "net/client/call.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/reading/event_time_tail.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/http/gate.h"
#include "server/http/query_watch.h"
#include "server/service/rights.h"

namespace lignum::server::http {

namespace {

// The memory of a tail. The client's thread reports it, and may do so after the request has ended.
class TailCharge {
 public:
  explicit TailCharge(net::MemoryMeter& memory) : charge_(std::in_place, memory) {}

  Result<void> set(std::size_t bytes) {
    const MutexLock lock(mutex_);
    return charge_ ? charge_->set(bytes) : fail(Errc::kCancelled, "the request has ended");
  }
  // The meter is not used after this.
  void detach() {
    const MutexLock lock(mutex_);
    charge_.reset();
  }

 private:
  Mutex mutex_;
  std::optional<net::MemoryCharge> charge_ GUARDED_BY(mutex_);
};

// The nodes check the rights of the user for each read, but do not see with which key it came.
//
// It also applies the filter. The client's tail would do that under a lock that the client's thread
// needs, so a slow pattern would hold up the requests of all users.
class UserTail final : public Tail {
 public:
  using Filter = std::function<bool(const ReadRecord&)>;

  UserTail(std::unique_ptr<Tail> tail, Filter filter, const Gate& gate, const Caller& caller,
           std::shared_ptr<TailCharge> charge, net::MemoryCharge& listing, QueryWatch& watch)
      : tail_(std::move(tail)),
        filter_(std::move(filter)),
        gate_(gate),
        caller_(caller),
        charge_(std::move(charge)),
        listing_(listing),
        watch_(watch) {}
  ~UserTail() override { charge_->detach(); }
  UserTail(const UserTail&) = delete;
  UserTail& operator=(const UserTail&) = delete;

  Result<Item> next(std::chrono::milliseconds wait) override {
    constexpr std::chrono::seconds kCheckEvery{1};
    const auto now = std::chrono::steady_clock::now();
    if (now >= check_at_) {
      check_at_ = now + kCheckEvery;
      TRY(gate_.check(caller_, {.right = Right::kLogin}, Rules::kKnown));
      // A tail may run for days after a burst.
      listing_.clear();
      listing_.meter().trim();
    }
    for (auto left = wait;;) {
      TRY(watch_.poll());
      auto item = tail_->next(left);
      const auto* const record = item && filter_ ? std::get_if<ReadRecord>(&*item) : nullptr;
      const bool wanted = record == nullptr || filter_(*record);
      TRY(watch_.status());
      if (wanted) return item;
      const auto waited = std::chrono::steady_clock::now() - now;
      left = wait - std::min(wait, std::chrono::floor<std::chrono::milliseconds>(waited));
    }
  }
  [[nodiscard]] std::string cursor() const override { return tail_->cursor(); }
  [[nodiscard]] std::string short_cursor() const override { return tail_->short_cursor(); }
  void stop() override { tail_->stop(); }

 private:
  const std::unique_ptr<Tail> tail_;
  const Filter filter_;
  const Gate& gate_;
  const Caller& caller_;
  const std::shared_ptr<TailCharge> charge_;
  net::MemoryCharge& listing_;
  QueryWatch& watch_;
  std::chrono::steady_clock::time_point check_at_;
};

}  // namespace

Result<void> UserClient::check_append(std::string_view stream) {
  if (!writable_.empty() && writable_ == stream) return {};
  TRY(gate_.check(caller_, {.right = Right::kWrite, .name = std::string(stream)}, Rules::kNewest));
  writable_ = stream;
  return {};
}

Result<void> UserClient::append(std::string_view stream, Record record, AppendCallback done) {
  TRY(check_append(stream));
  return shell_->append(stream, std::move(record), std::move(done));
}

Result<void> UserClient::append_view(std::string_view stream, const BorrowedRecord& record,
                                     AppendListener& listener, std::uint64_t tag) {
  TRY(check_append(stream));
  return shell_->append_view(stream, record, listener, tag);
}

Result<AppendAck> UserClient::append_wait(std::string_view stream, Record record) {
  TRY(check_append(stream));
  return shell_->append_wait(stream, std::move(record));
}

Result<AppendAck> UserClient::append_expecting(std::string_view stream, ShardNumber shard,
                                               Offset expected, std::vector<Record> records) {
  TRY(check_append(stream));
  return shell_->append_expecting(stream, shard, expected, std::move(records));
}

Result<std::vector<StreamDescription>> UserClient::visible_streams() {
  listing_.clear();
  return list_admitted([this](const StreamDescription& stream) {
    // Callers filter the list into a second one, and copy the names.
    std::size_t bytes = 4 * sizeof stream + 3 * stream.name.size() +
                        stream.shards.capacity() * sizeof(StreamDescription::Shard);
    for (const auto& [name, value] : stream.config) bytes += 128 + name.size() + value.size();
    return listing_.add(bytes);
  });
}

Result<std::vector<StreamDescription>> UserClient::list_streams() {
  TRY_ASSIGN(streams, visible_streams());
  std::vector<StreamDescription> readable;
  for (StreamDescription& stream : streams) {
    const Need need{.right = Right::kRead, .name = stream.name};
    auto allowed = gate_.check(caller_, need, Rules::kKnown);
    // A node that has just started does not know whether there are users, and has to ask once.
    if (!allowed && allowed.error().code() != Errc::kPermissionDenied) {
      allowed = gate_.check(caller_, need, Rules::kNewest);
    }
    if (allowed) {
      readable.push_back(std::move(stream));
    } else if (allowed.error().code() != Errc::kPermissionDenied) {
      return std::unexpected(allowed.error());
    }
  }
  return readable;
}

Result<std::unique_ptr<Tail>> UserClient::tail(TailOptions options) {
  for (const std::string& stream : options.streams) {
    TRY(gate_.check(caller_, {.right = Right::kRead, .name = stream}, Rules::kNewest));
  }
  TRY(restrict_to(tail_condition_, options));
  // Many readers share the pool, and few streams need little read-ahead.
  constexpr std::size_t kStreamBufferBytes = std::size_t{2} << 20;
  options.buffer_bytes_max = std::min({options.buffer_bytes_max, listing_.meter().limit() / 16,
                                       options.streams.size() * kStreamBufferBytes});
  auto charge = std::make_shared<TailCharge>(listing_.meter());
  options.on_memory = [charge](std::size_t bytes) { return charge->set(bytes); };
  // The last N records are those that pass the filter, so only the client's tail can find them.
  UserTail::Filter filter;
  if (options.start.kind != TailStart::Kind::kLast) filter = std::exchange(options.filter, nullptr);
  auto tail = shell_->tail_for(user_, std::move(options), watch_.account());
  if (tail) {
    return std::make_unique<UserTail>(*std::move(tail), std::move(filter), gate_, caller_, charge,
                                      listing_, watch_);
  }
  charge->detach();
  return tail;
}

std::future<net::CallResult> UserClient::begin_to_ask(wire::Request request,
                                                      std::optional<ShardKey> shard,
                                                      net::Retry retry, Payload payload) {
  request.set_acts_for(user_);
  return shell_->begin_to_ask(std::move(request), shard, retry, std::move(payload));
}

}  // namespace lignum::server::http
