#include "server/http/user_client.h"

#include <chrono>
#include <cstdint>
#include <expected>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/asking_client.h"
#include "net/client/call.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/reading/event_time_tail.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/http/gate.h"
#include "server/service/rights.h"

namespace lignum::server::http {

namespace {

// The nodes check the rights of the user for each read, but do not see with which key it came.
class UserTail final : public Tail {
 public:
  UserTail(std::unique_ptr<Tail> tail, const Gate& gate, const Caller& caller)
      : tail_(std::move(tail)), gate_(gate), caller_(caller) {}

  Result<Item> next(std::chrono::milliseconds wait) override {
    constexpr std::chrono::seconds kCheckEvery{1};
    const auto now = std::chrono::steady_clock::now();
    if (now >= check_at_) {
      check_at_ = now + kCheckEvery;
      TRY(gate_.check(caller_, {.right = Right::kLogin}, Rules::kKnown));
    }
    return tail_->next(wait);
  }
  [[nodiscard]] std::string cursor() const override { return tail_->cursor(); }
  [[nodiscard]] std::string short_cursor() const override { return tail_->short_cursor(); }
  void stop() override { tail_->stop(); }

 private:
  const std::unique_ptr<Tail> tail_;
  const Gate& gate_;
  const Caller& caller_;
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
  return AskingClient::list_streams();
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
  TRY_ASSIGN(tail, shell_->tail_for(user_, std::move(options)));
  return std::make_unique<UserTail>(std::move(tail), gate_, caller_);
}

std::future<net::CallResult> UserClient::begin_to_ask(wire::Request request,
                                                      std::optional<ShardKey> shard,
                                                      net::Retry retry, Payload payload) {
  request.set_acts_for(user_);
  return shell_->begin_to_ask(std::move(request), shard, retry, std::move(payload));
}

}  // namespace lignum::server::http
