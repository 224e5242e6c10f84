#pragma once

// Paces the replies to the live tails of a data group, so that a shard with many readers does not
// delay appends (docs/design/0031-budgets.md).
//
// Native tails, HTTP followers and Kafka consumers all follow a shard with long polls. A reply
// costs the reactor about as much as an append, however few records it has. If a shard has more
// than a few readers, their polls are therefore held: first to collect more records, and then until
// it is their turn. The pacer only decides when a poll is evaluated, never what it returns.

#include <atomic>
#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"

namespace lignum::server {

// Owned by a DataGroup; called on its reactor. It does not know which polls come from the same
// reader, so it needs nothing from the clients or their protocols.
class TailPacer {
 public:
  // A shard with at most this many concurrent polls is never paced. A tail of several shards can
  // have two polls on each, one for records and one for the closed time.
  static constexpr std::size_t kUnpacedPollsMax = 4;
  // A held poll collects records until this long after its arrival. On a quiet shard that time has
  // passed before the next record is appended.
  static constexpr Duration kCollectTime = 10 * kMillisecond;
  // A reactor resumes one held poll per kPollSpacing on average, and at most kSlicePollsMax in a
  // row. With more readers, each of them thus gets fewer and larger replies.
  static constexpr Duration kPollSpacing{250};
  static constexpr std::size_t kSlicePollsMax = 4;
  // Replaces kPollSpacing for entries that are more than kQuietAfter apart, because there are then
  // few appends to protect. Closed-time entries count too: they show that another group is busy.
  static constexpr Duration kQuietPollSpacing{100};
  static constexpr Duration kQuietAfter = 100 * kMillisecond;

  // What a poll follows: a shard, or the whole group (nullopt) for a watch.
  using Subject = std::optional<ShardKey>;

  struct Poll {
    Subject subject;
    // The poll is not resumed before the millisecond of this time, unless it ends.
    MonotonicTime collect_until{};
    // The poll is resumed at this time, even if it is not its turn.
    MonotonicTime deadline{};
    // The accounts take turns.
    std::string account{};
    // See resume_canceled(). May be null.
    std::shared_ptr<const std::atomic<bool>> canceled{};
    // The poll's place among the waiting requests, which bounds the number of held polls. It is
    // released before `resume` is called.
    net::Grant slot{};
    // Evaluates the poll. Called once, unless the pacer is destroyed first.
    Task resume;
  };

  // `wake_by` asks the owner to call on_timer() at the given time or earlier. `env` must outlive
  // the pacer.
  TailPacer(Env& env, CopyableFunction<void(MonotonicTime)> wake_by)
      : env_(env), wake_by_(std::move(wake_by)) {}

  // Called for a poll that has something to report. Returns true if the caller may answer it now,
  // and false if it should hold() it. `closed_time` is that of the group.
  [[nodiscard]] bool admit(const Subject& subject, WallTime closed_time);
  // Queues a poll. Does not resume any.
  void hold(Poll poll);

  // Resumes the polls whose turn or deadline has come. Returns when to call it next, or nullopt if
  // no poll is held.
  std::optional<MonotonicTime> on_timer(MonotonicTime now);
  // Immediately resumes the polls whose `canceled` flag is set.
  void resume_canceled();
  // Immediately resumes the polls that `selects` accepts. Takes time linear in size().
  void resume_if(const CopyableFunction<bool(const Poll&)>& selects);
  // The number of held polls.
  [[nodiscard]] std::size_t size() const { return size_; }

 private:
  using Queue = std::multimap<MonotonicTime, Poll>;
  // A reserved part of the reactor's time.
  struct Slice {
    MonotonicTime start{};
    std::size_t polls = 0;
  };

  // Reserves the next slice, if polls are ready and there is none yet.
  void reserve_slice(MonotonicTime now);
  // Removes the first ready poll of the next account. Precondition: there is one.
  [[nodiscard]] Poll take_ready();
  void resume(Poll poll);

  Env& env_;
  const CopyableFunction<void(MonotonicTime)> wake_by_;
  // The polls that admit() has accepted at the closed time admitted_at_, until admitted_until_.
  std::map<Subject, std::size_t> admitted_;
  WallTime admitted_at_;
  MonotonicTime admitted_until_;
  // The number of held polls. Has no zeros.
  std::map<Subject, std::size_t> held_;
  // By the end of their collection.
  Queue collecting_;
  // The polls that wait for their turn, by account, and in the same order. Has no empty queues.
  std::map<std::string, Queue> ready_;
  // The account that has had the last turn.
  std::string last_account_;
  std::size_t size_ = 0;
  // The closed time at which a poll was last held, and when.
  WallTime last_held_closed_time_;
  MonotonicTime last_held_at_ = MonotonicTime::min();
  // kPollSpacing applies until this time.
  MonotonicTime busy_until_;
  std::optional<Slice> slice_;
  MonotonicTime last_slice_end_;
  // A lower bound for the deadlines of all held polls.
  MonotonicTime earliest_deadline_ = MonotonicTime::max();
};

// Posts `task` so that it runs after the acknowledgments of the entries that are being applied.
// Those are posted to their connections later in the current task, so one post would overtake them.
inline void post_after_acknowledgments(Env& env, const Lifetime& owner, Task task) {
  env.post(owner.guard(
      [&env, guarded = owner.guard(std::move(task))]() mutable { env.post(std::move(guarded)); }));
}

}  // namespace lignum::server
