#include "server/service/added_shards.h"

#include <fmt/format.h>

#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <string>
#include <utility>

#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/call.h"

namespace lignum::server {

namespace {

// Waits on the metadata group's reactor until a stream has a number of shards.
class GrowthWaiter : public std::enable_shared_from_this<GrowthWaiter> {
 public:
  GrowthWaiter(const Router& router, const net::StreamRoute& stream, MonotonicTime deadline,
               Respond respond)
      : router_(router),
        id_(stream.id),
        name_(stream.name),
        shards_(stream.target_shards()),
        deadline_(deadline - kReplyMargin),
        respond_(std::move(respond)) {}

  void wait(MetaGroup& meta) {
    const auto table = router_.table();
    const net::StreamRoute* const stream = table->find_live(id_);
    if (stream == nullptr) {
      return respond_(
          failure(Errc::kNotFound, fmt::format("stream '{}' was deleted meanwhile", name_)));
    }
    if (stream->shards.size() >= shards_) return open(meta, *stream);
    meta.when_changed(
        {.above = table->epoch(),
         .deadline = deadline_,
         .closed = nullptr,
         .callback = [self = shared_from_this(), epoch = table->epoch(),
                      group = stream->shards.front()](const Result<void>& /*waited*/) {
           if (self->router_.table()->epoch() == epoch) {
             return self->give_up(
                 fmt::format("group {}, which has shard 0, does not respond", group.value()));
           }
           // Post it, to avoid reentering the list of waiters.
           self->router_.on_meta([self](MetaGroup& again) { self->wait(again); });
         }});
  }

 private:
  // The reason must reach the client before it times out.
  static constexpr Duration kReplyMargin = 100 * kMillisecond;

  void open(MetaGroup& meta, const net::StreamRoute& stream) {
    meta.settle_shards(
        stream, deadline_,
        [self = shared_from_this(), stream](const std::expected<Done, Refusal>& opened) {
          if (!opened) return self->give_up(opened.error().error.message());
          ServiceReply reply;
          encode_stream(stream, *reply.response.mutable_change_stream()->mutable_stream());
          self->respond_(std::move(reply));
        });
  }

  void give_up(const std::string& why) {
    ServiceReply reply =
        failure(Errc::kUnknownOutcome,
                fmt::format("stream '{}' will get {} shards as soon as possible, but {}", name_,
                            shards_, why));
    // A final attempt with no time left would hide this reason.
    reply.response.mutable_failure()->set_retry_ms(
        static_cast<std::uint32_t>(to_millis(2 * kReplyMargin)));
    respond_(std::move(reply));
  }

  const Router& router_;
  const StreamId id_;
  const std::string name_;
  const std::size_t shards_;
  const MonotonicTime deadline_;
  Respond respond_;
};

}  // namespace

void reply_when_grown(const Router& router, MetaGroup& meta, const net::StreamRoute& stream,
                      MonotonicTime deadline, Respond respond) {
  std::make_shared<GrowthWaiter>(router, stream, deadline, std::move(respond))->wait(meta);
}

void refuse_unknown_shard(const Router& router, ShardKey shard, const Error& error,
                          MonotonicTime deadline, Respond respond) {
  if (router.table()->find(shard.stream) == nullptr) return respond(failure(error));
  auto refuse_now = [&router, shard, error,
                     respond = std::move(respond)](const Result<void>& current) mutable {
    const auto table = router.table();
    const net::StreamRoute* const stream = table->find_live(shard.stream);
    if (current && (stream == nullptr || shard.shard.value() >= stream->target_shards())) {
      return respond(failure(error));
    }
    if (current) {
      return respond(failure(Errc::kUnavailable, fmt::format("shard {}/{} is being added; retry",
                                                             stream->name, shard.shard.value())));
    }
    respond(
        failure(Errc::kUnavailable, fmt::format("shard {}/{} is not known on this node yet; retry",
                                                shard.stream.value(), shard.shard.value())));
  };
  router.when_current(deadline, std::move(refuse_now));
}

}  // namespace lignum::server
