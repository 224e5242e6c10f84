#include "server/group/data/log_purger.h"

#include <utility>

#include "net/client/call.h"
#include "net/proto/client.pb.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/log.h"

namespace lignum::server {

void LogPurger::on_restored() {
  for (const auto& [key, shard] : deps_.state.shards()) on_command(key);
}

void LogPurger::on_command(ShardKey key) {
  const Shard* const shard = deps_.state.find(key);
  if (shard == nullptr || shard->erased.empty()) return;
  deps_.replica.log().set_erased(key, shard->erased);
  wake();
}

void LogPurger::wake() {
  has_work_ = true;
  next_clean_ = MonotonicTime();
}

void LogPurger::on_deleted() {
  if (!deps_.interval || deletions_due_) return;
  deletions_due_ = deps_.env.now().monotonic + *deps_.interval;
}

void LogPurger::on_starts_known() {
  // The records may have been deleted long before this start.
  if (!std::exchange(starts_known_, true) && deletions_due_) deletions_due_ = MonotonicTime();
}

void LogPurger::on_tick(const Now& now) {
  Replica& replica = deps_.replica;
  if (stopped_ || replica.halted() || now.monotonic < next_step_) return;
  next_step_ = now.monotonic + kStep;
  if (deletions_due_ && *deletions_due_ <= now.monotonic) {
    deletions_due_.reset();
    replica.log().purge_dead();
    wake();
  }
  if (!has_work_) return;
  const storage::Log::PurgeBacklog backlog = replica.log().purge_backlog();
  has_work_ = backlog.segments > 0;
  if (backlog.in_active) replica.seal_segment();
  if (backlog.snapshot_file == Index()) return;
  if (replica.checkpoints().durable_snapshot_file() < backlog.snapshot_file) {
    write_snapshot_file(now);
  } else if (now.monotonic >= next_clean_) {
    // After a success, the cleaner continues by itself.
    next_clean_ = now.monotonic + kRetry;
    replica.clean();
  }
}

void LogPurger::write_snapshot_file(const Now& now) {
  Replica& replica = deps_.replica;
  if (replica.checkpoints().busy()) return;
  if (replica.snapshot_file_current()) return request_entry();
  if (replica.checkpoint_failed()) next_step_ = now.monotonic + kRetry;
  replica.checkpoint();
}

void LogPurger::request_entry() {
  Replica& replica = deps_.replica;
  if (replica.admitting()) {
    if (replica.space(0, EntryUse::kFreesSpace) != storage::SpaceStatus::kReady) return;
    Entry closed_time_entry;
    closed_time_entry.header.kind = EntryKind::kNoOp;
    (void)replica.propose(std::move(closed_time_entry));
  } else if (replica.other_leader()) {
    // The leader may have nothing to purge. It commits an entry to close the time of this read.
    net::Call call;
    wire::ReadGroupRequest& read = *call.request.mutable_read_group();
    read.set_group(replica.group().value());
    read.mutable_batches()->set_after_us(to_micros(replica.closed_time()));
    read.mutable_batches()->set_until_us(to_micros(replica.closed_time() + Duration(1)));
    call.done = [](const net::CallResult& /*result*/) {};
    deps_.router.send_request(std::move(call), kStep);
  }
}

}  // namespace lignum::server
