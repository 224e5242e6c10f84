#include "server/group/meta/stream_deleter.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <expected>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/group/requests.h"
#include "server/state/meta/meta_state.h"
#include "storage/format/feature_level.h"
#include "storage/text/cluster_settings.h"

namespace lignum::server {

std::optional<net::PendingDeletion> StreamDeleter::new_wait() const {
  const auto window = undo_window_of(deps_.state.documents().table()->setting(kUndoWindowSetting));
  if (window.count() == 0 || deps_.router.metadata().feature_level() < kUndoLevel)
    return std::nullopt;
  return net::PendingDeletion{.due = deps_.env.now().wall + window, .wait_ms = window.count()};
}

std::optional<net::PendingDeletion> StreamDeleter::wait_for(
    const DeleteStreamRequest& request) const {
  return request.now || is_internal_stream(request.name) ? std::nullopt : new_wait();
}

void StreamDeleter::remove(const DeleteStreamRequest& request, Reply<StreamDeleted> reply) {
  if (auto refusal = deps_.refusal()) return reply(std::unexpected(*std::move(refusal)));
  if (request.id != StreamId()) {
    const auto allowed =
        deps_.router.metadata().require_feature_level(kDeleteByIdLevel, "deletion by ID");
    if (!allowed) return reply(refuse(allowed.error()));
  }
  deps_.execute(encode_delete_stream(request.name, request.id, wait_for(request)), request.deadline,
                [this, deadline = request.deadline,
                 reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
                  if (!outcome) return reply(std::unexpected(outcome.error()));
                  const auto deleted = std::get<StreamDeleted>(deps_.state.last_outcome());
                  report_purged(deleted.purged);
                  after_reconciling(
                      deadline, [deleted, reply = std::move(reply)]() mutable { reply(deleted); });
                });
}

void StreamDeleter::undo(const std::string& name, bool replace, MonotonicTime deadline,
                         Reply<StreamUndone> reply) {
  if (auto refusal = deps_.refusal()) return reply(std::unexpected(*std::move(refusal)));
  const auto allowed =
      deps_.router.metadata().require_feature_level(kUndoLevel, "undoing a deletion");
  if (!allowed) return reply(refuse(allowed.error()));
  const auto wait = replace ? new_wait() : std::nullopt;
  if (replace && !wait) {
    return reply(refuse(Errc::kInvalidArgument,
                        "streams.undo_window is 0, so the new stream would be lost; raise that "
                        "setting, or delete the new stream first"));
  }
  deps_.execute(encode_undo_stream(name, wait), deadline,
                [this, deadline,
                 reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
                  if (!outcome) return reply(std::unexpected(outcome.error()));
                  const auto undone = std::get<StreamUndone>(deps_.state.last_outcome());
                  report_purged(undone.purged);
                  if (undone.replaced != StreamId()) after_reconciling(deadline, [] {});
                  reply(undone);
                });
}

void StreamDeleter::report_purged(const std::vector<std::string>& names) const {
  for (const std::string& name : names) {
    deps_.env.report(Severity::kWarn,
                     fmt::format("stream '{}': purged early, because the deleted streams of its "
                                 "creator exceed that user's --max-shards",
                                 name));
  }
}

void StreamDeleter::after_reconciling(MonotonicTime deadline, Task done) {
  waiters_.push_back({.deadline = deadline, .done = std::move(done)});
  // A round visits every stream, and one Kafka request can delete a thousand. The deletions that
  // are applied together therefore share a round.
  if (waiters_.size() > 1) return;
  deps_.env.post(lifetime_.guard([this] {
    const MonotonicTime earliest =
        std::ranges::min_element(waiters_, {}, &Waiter::deadline)->deadline;
    deps_.reconcile(earliest, [waiters = std::exchange(waiters_, {})]() mutable {
      for (Waiter& waiter : waiters) waiter.done();
    });
  }));
}

// A wall clock that jumps ahead must not end a wait, so each node measures it with its monotonic
// clock from the moment it learns of it. Only what a node finds at its start has begun earlier.
void StreamDeleter::update_waits(const Now& now) {
  const auto table = deps_.state.table();
  if (std::exchange(epoch_, table->epoch()) == table->epoch()) return;
  const std::map<StreamId, Wait> before = std::exchange(waits_, {});
  for (const StreamId id : deps_.state.pending_streams()) {
    const auto pending = table->find(id)->pending.value_or(net::PendingDeletion());
    Duration left = pending.wait_ms * kMillisecond;
    if (now.monotonic < started_ + kMinute)
      left = std::clamp(pending.due - now.wall, std::min(left, kWaitAfterStart), left);
    const auto known = before.find(id);
    const bool is_known = known != before.end() && known->second.due == pending.due;
    waits_[id] = is_known ? known->second : Wait{.due = pending.due, .ends = now.monotonic + left};
  }
}

void StreamDeleter::on_tick(const Now& now, bool leads) {
  constexpr std::size_t kEndedPerTickMax = 256;
  if (now.monotonic < next_tick_) return;
  next_tick_ = now.monotonic + kSecond / 2;
  update_waits(now);
  if (!leads) return;
  std::size_t ended = 0;
  for (auto& [id, wait] : waits_) {
    if (now.monotonic < wait.ends) continue;
    end_wait(id, wait, now.monotonic);
    if (++ended == kEndedPerTickMax) return;
  }
}

void StreamDeleter::end_wait(StreamId id, Wait& wait, MonotonicTime now) {
  static constexpr Duration kRetry = 10 * kSecond;
  wait.ends = now + kRetry;
  const auto table = deps_.state.table();
  const net::StreamRoute& stream = *table->find(id);
  const std::string text =
      fmt::format("stream '{}': {}, because the time to undo that has passed", stream.name,
                  stream.is_deleted() ? "purged" : "its lower retention takes effect");
  deps_.execute(encode_end_pending(id, wait.due), wait.ends,
                [this, text](const std::expected<Done, Refusal>& outcome) {
                  if (!outcome) return;
                  deps_.env.report(Severity::kInfo, text);
                  after_reconciling(deps_.env.now().monotonic + kRetry, [] {});
                });
}

}  // namespace lignum::server
