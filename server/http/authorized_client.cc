#include "server/http/authorized_client.h"

#include <algorithm>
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
#include <utility>
#include <variant>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/client/tail/event_time_tail.h"
#include "net/client/tail/missing_shards.h"  // IWYU pragma: keep
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/audit/audit_log.h"
#include "server/base/stream_validation.h"
#include "server/group/router.h"
#include "server/http/authenticator.h"
#include "server/http/query_watchdog.h"
#include "server/replica/node_fitness.h"  // IWYU pragma: keep
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/matching.h"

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

// A tail that ends when the caller's key is revoked. The nodes check the user's permissions on each
// read, but do not see which key was used.
//
// It also applies the filter, under the request's time and memory limits.
class UserTail final : public Tail {
 public:
  using Filter = decltype(TailOptions::filter);

  UserTail(const Authenticator& authenticator, const Caller& caller, net::MemoryCharge& listing,
           QueryWatchdog& watchdog)
      : authenticator_(authenticator),
        caller_(caller),
        charge_(std::make_shared<TailCharge>(listing.meter())),
        listing_(listing),
        watchdog_(watchdog) {}
  ~UserTail() override {
    charge_->detach();
    watchdog_.release_slot();
  }
  UserTail(const UserTail&) = delete;
  UserTail& operator=(const UserTail&) = delete;

  // Call it once, and nothing else unless it succeeds.
  Result<void> open(net::AsioClient& client, const std::string& user, TailOptions options,
                    Router::TablePtr metadata) {
    // The list from which the streams were chosen is not needed any more.
    listing_.clear();
    options.on_memory = [charge = charge_](std::size_t bytes) { return charge->set(bytes); };
    filter_ = std::exchange(options.filter, nullptr);
    matches_records_ = filter_ || options.count;
    // The last N records are those that pass the filter, so only the client's tail can find them.
    filters_inside_ = filter_ && options.start.kind == TailStart::Kind::kLast;
    if (filters_inside_)
      options.filter = [this](const ReadRecord& record) { return passes(record); };
    options.while_opening = [this] {
      watchdog_.release_slot();
      return memory_status_ ? watchdog_.poll() : memory_status_;
    };
    TRY_ASSIGN(tail,
               client.tail_for(user, std::move(options), watchdog_.account(), std::move(metadata)));
    tail_ = std::move(tail);
    return {};
  }

  Result<Item> next(std::chrono::milliseconds wait) override {
    constexpr std::chrono::seconds kCheckEvery{1};
    const auto now = std::chrono::steady_clock::now();
    if (now >= check_at_) {
      check_at_ = now + kCheckEvery;
      TRY(authenticator_.check(caller_, {.permission = Permission::kLogin}, Freshness::kCached));
      // A tail may run for days after a burst.
      listing_.clear();
      listing_.meter().trim();
    }
    while (true) {
      TRY(watchdog_.poll());
      auto item = tail_->next(std::chrono::milliseconds(0));
      if (item && std::holds_alternative<Idle>(*item)) {
        watchdog_.release_slot();
        const auto waited = std::chrono::steady_clock::now() - now;
        if (waited < wait)
          item = tail_->next(std::chrono::ceil<std::chrono::milliseconds>(wait - waited));
      }
      const auto* const record =
          item && !filters_inside_ ? std::get_if<ReadRecord>(&*item) : nullptr;
      const bool wanted = record == nullptr || passes(*record);
      TRY(memory_status_);
      TRY(watchdog_.status());
      if (!wanted) continue;
      watchdog_.release_slot_if_sending();
      return item;
    }
  }
  [[nodiscard]] std::string cursor() const override { return tail_->cursor(); }
  [[nodiscard]] std::string short_cursor() const override { return tail_->short_cursor(); }
  void stop() override { tail_->stop(); }

 private:
  // The result is undefined if memory_status_ or the watchdog has an error afterwards.
  bool passes(const ReadRecord& record) {
    if (!matches_records_) return true;
    // Small amounts are not worth the meter's lock.
    const std::size_t bytes = query::matching_bytes(record);
    if (memory_status_ && bytes > net::MemoryMeter::kStepBytes)
      memory_status_ = listing_.meter().scratch(bytes);
    // Records that are counted here are work, too.
    return !memory_status_ || !query::may_continue(record.value.size()) || !filter_ ||
           filter_(record);
  }

  const Authenticator& authenticator_;
  const Caller& caller_;
  const std::shared_ptr<TailCharge> charge_;
  net::MemoryCharge& listing_;
  QueryWatchdog& watchdog_;
  Filter filter_;
  bool filters_inside_ = false;
  // True if records are filtered or counted.
  bool matches_records_ = false;
  // An error if there was no memory to match a record.
  Result<void> memory_status_;
  std::unique_ptr<Tail> tail_;
  std::chrono::steady_clock::time_point check_at_;
};

// Spares a partial read the wait for the shards that this node already knows to be dead.
void leave_out_dead_shards(const Router& router, const TailOptions& options) {
  if (!options.missing_shards || !options.missing_shards->options().allowed) return;
  const Router::TablePtr table = router.table();
  for (const std::string& name : options.streams) {
    const net::StreamRoute* const stream = table ? table->find(name) : nullptr;
    for (std::uint32_t i = 0; stream != nullptr && i < stream->shards.size(); ++i) {
      const ShardNumber shard(i);
      if (options.shard.value_or(shard) == shard && router.fitness().is_dead(stream->shards[i]))
        options.missing_shards->add({.stream = stream->id, .shard = shard}, name);
    }
  }
}

}  // namespace

bool confirm_metadata(const Router& router, Duration wait_max) {
  // Shared, because the reply may arrive after the wait has ended.
  const auto reply = std::make_shared<std::promise<bool>>();
  auto future = reply->get_future();
  router.when_current(router.now().monotonic + wait_max, [reply](const Result<void>& current) {
    reply->set_value(current.has_value());
  });
  return future.wait_for(wait_max) == std::future_status::ready && future.get();
}

Result<void> AuthorizedClient::check_append(std::string_view stream) {
  if (!writable_.empty() && writable_ == stream) return {};
  TRY(authenticator_.check(caller_, {.permission = Permission::kWrite, .name = std::string(stream)},
                           Freshness::kNewest));
  writable_ = stream;
  return {};
}

Result<void> AuthorizedClient::append(std::string_view stream, Record record, AppendCallback done) {
  TRY(check_append(stream));
  return client_->append(stream, std::move(record), std::move(done));
}

Result<void> AuthorizedClient::append_view(std::string_view stream, const BorrowedRecord& record,
                                           AppendListener& listener, std::uint64_t tag) {
  TRY(check_append(stream));
  return client_->append_view(stream, record, listener, tag);
}

Result<std::size_t> AuthorizedClient::append_views(std::string_view stream,
                                                   std::span<const BorrowedRecord> records,
                                                   AppendListener& listener,
                                                   std::span<const std::uint64_t> tags) {
  TRY(check_append(stream));
  return client_->append_views(stream, records, listener, tags);
}

Result<AppendAck> AuthorizedClient::append_wait(std::string_view stream, Record record) {
  TRY(check_append(stream));
  return client_->append_wait(stream, std::move(record));
}

Result<AppendAck> AuthorizedClient::append_expecting(std::string_view stream, ShardNumber shard,
                                                     Offset expected, std::vector<Record> records) {
  TRY(check_append(stream));
  return client_->append_expecting(stream, shard, expected, std::move(records));
}

Result<void> AuthorizedClient::admit_listed(const StreamDescription& stream, std::size_t number) {
  TRY(watchdog_.pace_listing(number));
  // Callers filter the list into a second one, and copy the names.
  std::size_t bytes = 4 * sizeof stream + 3 * stream.name.size() +
                      stream.shards.capacity() * sizeof(StreamDescription::Shard);
  for (const auto& [name, value] : stream.config) bytes += 128 + name.size() + value.size();
  return listing_.add(bytes);
}

Result<std::vector<StreamDescription>> AuthorizedClient::local_streams() {
  TRY(authenticator_.check(caller_, {.permission = Permission::kLogin}, Freshness::kNewest));
  const auto& node = authenticator_.node();
  const auto visible = server::visible_streams(node.router, node.access, caller_);
  const auto readable =
      server::visible_streams(node.router, node.access, caller_, Permission::kRead);
  std::vector<StreamDescription> streams;
  Result<void> admitted;
  wire::StreamInfo info;
  node.router.table()->visit_after({}, [&](const net::StreamRoute& stream) {
    if (is_internal_stream(stream.name) || !visible(stream.name)) return true;
    info.Clear();
    encode_stream(stream, info);
    info.set_unreadable(!readable(stream.name));
    streams.push_back(net::description_of(info));
    admitted = admit_listed(streams.back(), streams.size());
    return admitted.has_value();
  });
  TRY(admitted);
  return streams;
}

Result<std::vector<StreamDescription>> AuthorizedClient::list_visible(Listing listing) {
  listing_.clear();
  // Sending the list through a connection to this very node would cost more than many queries do.
  // A node that lags still sends the request, which waits longer and can go to another node.
  listed_locally_ = confirm_metadata(authenticator_.node().router, 200 * kMillisecond);
  std::size_t listed = 0;
  const auto admit = [&](const StreamDescription& stream) {
    return admit_listed(stream, ++listed);
  };
  // The slot is kept while the next page is requested, because the pages are decoded on the
  // client's thread, which all users share.
  auto streams = listed_locally_ ? local_streams() : list_admitted(admit, listing);
  watchdog_.release_slot();
  return streams;
}

Result<std::vector<StreamDescription>> AuthorizedClient::list_deleted_streams() {
  listing_.clear();
  std::size_t listed = 0;
  const auto admit = [&](const StreamDescription& stream) {
    return admit_listed(stream, ++listed);
  };
  auto streams = list_admitted(admit, Listing::kDeleted);
  watchdog_.release_slot();
  return streams;
}

Result<std::vector<StreamDescription>> AuthorizedClient::list_streams() {
  return list_readable(Listing::kConfirmed);
}

Result<std::vector<StreamDescription>> AuthorizedClient::list_known_streams() {
  return list_readable(Listing::kKnown);
}

Result<std::vector<StreamDescription>> AuthorizedClient::list_readable(Listing listing) {
  TRY_ASSIGN(streams, list_visible(listing));
  std::vector<StreamDescription> readable;
  readable.reserve(streams.size());
  for (StreamDescription& stream : streams) {
    const Requirement requirement{.permission = Permission::kRead, .name = stream.name};
    auto allowed = authenticator_.check(caller_, requirement, Freshness::kCached);
    // A node that has just started does not know whether users exist, and must query the metadata
    // group once.
    if (!allowed && allowed.error().code() != Errc::kPermissionDenied) {
      allowed = authenticator_.check(caller_, requirement, Freshness::kNewest);
    }
    if (allowed) {
      readable.push_back(std::move(stream));
    } else if (allowed.error().code() != Errc::kPermissionDenied) {
      return std::unexpected(allowed.error());
    }
  }
  // An empty list cannot say that it is unconfirmed.
  if (readable.empty() && !streams.empty() && streams.front().unconfirmed) return list_streams();
  return readable;
}

Result<std::unique_ptr<Tail>> AuthorizedClient::tail(TailOptions options) {
  for (const std::string& stream : options.streams) {
    TRY(authenticator_.check(caller_, {.permission = Permission::kRead, .name = stream},
                             Freshness::kNewest));
  }
  if (const auto& audit = authenticator_.node().audit; audit && !options.streams.empty()) {
    audit->note_query(caller_, options.streams.front(), options.streams.size());
  }
  TRY(restrict_to(tail_condition_, options));
  leave_out_dead_shards(authenticator_.node().router, options);
  // Many readers share the pool, and few streams need little read-ahead. A search needs more, to
  // keep the results of the ranges that it reads concurrently.
  const bool is_search = !options.follow && (options.count || !options.query.empty());
  const std::size_t stream_buffer_bytes = std::size_t{is_search ? 16U : 2U} << 20;
  options.buffer_bytes_max = std::min({options.buffer_bytes_max, listing_.meter().limit() / 16,
                                       options.streams.size() * stream_buffer_bytes});
  auto tail = std::make_unique<UserTail>(authenticator_, caller_, listing_, watchdog_);
  TRY(tail->open(*client_, user_, std::move(options),
                 listed_locally_ ? authenticator_.node().router.table() : nullptr));
  return tail;
}

std::future<net::CallResult> AuthorizedClient::send_request_async(wire::Request request,
                                                                  std::optional<ShardKey> shard,
                                                                  net::Retry retry,
                                                                  Payload payload) {
  // The caller will wait for the reply. Only a listing keeps its slot; see list_visible().
  if (!request.has_list_streams()) watchdog_.release_slot();
  request.set_acts_for(user_);
  request.set_account(watchdog_.account());
  set_origin(authenticator_.node().router, caller_, request);
  return client_->send_request_async(std::move(request), shard, retry, std::move(payload));
}

}  // namespace lignum::server::http
