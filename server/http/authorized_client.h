#pragma once

// Restricts the node's internal cluster client to the permissions of one HTTP caller.
//
// Handlers reach it as HandlerContext::client. A tail is a reader over the shards of one or more
// streams.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/router.h"
#include "server/http/authenticator.h"
#include "server/http/query_watchdog.h"

namespace lignum::server::http {

// A cluster client that acts for the caller of one request.
//
// Its requests and tails name the user, and the nodes that serve them check permissions. Appended
// records are batched with those of other callers, so the write permission is checked here.
//
// Used by one thread.
class AuthorizedClient final : public net::AdminClient {
 public:
  // `memory` is charged for tails and stream lists. `authenticator`, `caller`, `memory` and
  // `watchdog` must outlive the client, and the client must outlive its tails.
  AuthorizedClient(std::shared_ptr<net::AsioClient> client, const Authenticator& authenticator,
                   const Caller& caller, net::MemoryMeter& memory, QueryWatchdog& watchdog)
      : client_(std::move(client)),
        authenticator_(authenticator),
        caller_(caller),
        user_(authenticator.user_of(caller)),
        listing_(memory),
        watchdog_(watchdog) {}

  [[nodiscard]] const Caller& caller() const { return caller_; }
  [[nodiscard]] QueryWatchdog& watchdog() { return watchdog_; }
  // kPermissionDenied if the caller may not append to the stream, whether that exists or not.
  [[nodiscard]] Result<void> check_append(std::string_view stream);

  // Tails return and count only the records that match this query from now on. Empty: all records.
  void restrict_tails(std::string condition) { tail_condition_ = std::move(condition); }

  // Returns the streams that the caller may read. Patterns are matched against this list.
  Result<std::vector<StreamDescription>> list_streams() override;
  Result<std::vector<StreamDescription>> list_known_streams() override;
  Result<std::vector<StreamDescription>> list_deleted_streams() override;
  // Returns the streams on which the caller has any permission. The list may be unconfirmed.
  [[nodiscard]] Result<std::vector<StreamDescription>> visible_streams() {
    return list_visible(Listing::kKnown);
  }
  // Releases the memory charged for the latest list of streams. Call it after freeing that list.
  void forget_streams() { listing_.clear(); }

  Result<void> append(std::string_view stream, Record record, AppendCallback done) override;
  Result<void> append_view(std::string_view stream, const BorrowedRecord& record,
                           AppendListener& listener, std::uint64_t tag) override;
  Result<std::size_t> append_views(std::string_view stream, std::span<const BorrowedRecord> records,
                                   AppendListener& listener,
                                   std::span<const std::uint64_t> tags) override;
  Result<AppendAck> append_wait(std::string_view stream, Record record) override;
  Result<AppendAck> append_expecting(std::string_view stream, ShardNumber shard, Offset expected,
                                     std::vector<Record> records) override;
  void flush() override { client_->flush(); }
  bool flush_for(std::chrono::milliseconds timeout) override { return client_->flush_for(timeout); }
  std::optional<Error> append_error() override { return client_->append_error(); }
  // Does nothing: the underlying client is shared.
  void close() override {}
  // kPermissionDenied if the caller may not read one of the streams. The tail ends when the login
  // becomes invalid, or with the watchdog's error.
  Result<std::unique_ptr<Tail>> tail(TailOptions options) override;
  [[nodiscard]] std::future<net::CallResult> send_request_async(wire::Request request,
                                                                std::optional<ShardKey> shard,
                                                                net::Retry retry,
                                                                Payload payload) override;

 private:
  [[nodiscard]] bool reaches_other_nodes() const override { return true; }
  // Charges and paces the stream with this number in a list.
  [[nodiscard]] Result<void> admit_listed(const StreamDescription& stream, std::size_t number);
  [[nodiscard]] Result<std::vector<StreamDescription>> list_visible(Listing listing);
  [[nodiscard]] Result<std::vector<StreamDescription>> list_readable(Listing listing);
  // Like visible_streams(), from this node's metadata.
  [[nodiscard]] Result<std::vector<StreamDescription>> local_streams();

  const std::shared_ptr<net::AsioClient> client_;
  const Authenticator& authenticator_;
  const Caller& caller_;
  const std::string user_;
  // The memory charged for the latest list of streams. It is released when a tail is read.
  net::MemoryCharge listing_;
  QueryWatchdog& watchdog_;
  std::string tail_condition_;
  // The latest list of streams came from this node's metadata, so tails can use that too.
  bool listed_locally_ = false;
  // The last stream that passed the check. Requests are short, so a permission change during one is
  // tolerated.
  std::string writable_;
};

// Blocks until this node has every earlier change of the metadata. False if it may still lack one
// after `wait_max`. Must not be called on a reactor.
[[nodiscard]] bool confirm_metadata(const Router& router, Duration wait_max);

}  // namespace lignum::server::http
