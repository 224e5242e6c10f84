#pragma once

#include <chrono>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/asio_client.h"
#include "net/client/call.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/http/authenticator.h"
#include "server/http/query_watchdog.h"

namespace lignum::server::http {

// The node's client of the cluster, as the caller of one request may use it.
//
// Its requests and tails name the user, and the nodes that serve them check the rights. Appended
// records travel together with those of other callers, so the right to append is checked here.
//
// Used by one thread.
class UserClient final : public net::AskingClient {
 public:
  // `memory` is charged for tails and lists of streams. Gate, caller, meter and watch outlive the
  // client, and the client outlives its tails.
  UserClient(std::shared_ptr<net::ClientShell> shell, const Gate& gate, const Caller& caller,
             net::MemoryMeter& memory, QueryWatch& watch)
      : shell_(std::move(shell)),
        gate_(gate),
        caller_(caller),
        user_(gate.user_of(caller)),
        listing_(memory),
        watch_(watch) {}

  [[nodiscard]] const Caller& caller() const { return caller_; }
  [[nodiscard]] const QueryWatch& watch() const { return watch_; }
  // kPermissionDenied if the caller may not append to the stream, whether that exists or not.
  [[nodiscard]] Result<void> check_append(std::string_view stream);

  // Tails return and count only the records that match this query from now on. Empty: all records.
  void restrict_tails(std::string condition) { tail_condition_ = std::move(condition); }

  // The streams that the caller may read: patterns choose among them.
  Result<std::vector<StreamDescription>> list_streams() override;
  // Those on which it has any right.
  [[nodiscard]] Result<std::vector<StreamDescription>> visible_streams();
  // Ends the charge for the newest list, which the caller has freed.
  void forget_streams() { listing_.clear(); }

  Result<void> append(std::string_view stream, Record record, AppendCallback done) override;
  Result<void> append_view(std::string_view stream, const BorrowedRecord& record,
                           AppendListener& listener, std::uint64_t tag) override;
  Result<AppendAck> append_wait(std::string_view stream, Record record) override;
  Result<AppendAck> append_expecting(std::string_view stream, ShardNumber shard, Offset expected,
                                     std::vector<Record> records) override;
  void flush() override { shell_->flush(); }
  bool flush_for(std::chrono::milliseconds patience) override {
    return shell_->flush_for(patience);
  }
  std::optional<Error> append_trouble() override { return shell_->append_trouble(); }
  // The node still needs the client.
  void close() override {}
  // kPermissionDenied if the caller may not read one of the streams. The tail ends when the login
  // becomes invalid, or with the error of the watch.
  Result<std::unique_ptr<Tail>> tail(TailOptions options) override;
  [[nodiscard]] std::future<net::CallResult> begin_to_ask(wire::Request request,
                                                          std::optional<ShardKey> shard,
                                                          net::Retry retry,
                                                          Payload payload) override;

 private:
  [[nodiscard]] bool reaches_other_nodes() const override { return true; }

  const std::shared_ptr<net::ClientShell> shell_;
  const Gate& gate_;
  const Caller& caller_;
  const std::string user_;
  // For the newest list of streams, until a tail is read.
  net::MemoryCharge listing_;
  QueryWatch& watch_;
  std::string tail_condition_;
  // The stream that was checked last. The rules may change during a request, which is short.
  std::string writable_;
};

}  // namespace lignum::server::http
