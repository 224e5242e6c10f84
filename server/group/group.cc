#include "server/group/group.h"

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/replica/replica.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/format/checksums.h"

namespace lignum::server {

Group::Group(ReplicaDeps deps, const AppliedPosition& applied,
             std::unique_ptr<StateMachine> machine, Env& env,
             CopyableFunction<void()> on_corruption)
    : env_(env),
      corrupt_(std::move(on_corruption)),
      machine_(std::move(machine)),
      replica_(std::move(deps), applied, *machine_, env, *this),
      group_reader_(replica_, env, *machine_) {}

void Group::start(Task settled) {
  settled_ = std::move(settled);
  replica_.start();
  if (!replica_.alone()) settle();
}

void Group::settle() {
  if (settled_) std::exchange(settled_, nullptr)();
}

Result<LogId> Group::propose_entry(Payload command, WallTime min_append_time) {
  Entry entry;
  entry.header.kind = EntryKind::kCommand;
  entry.header.payload_bytes = static_cast<std::uint32_t>(command.size());
  entry.header.payload_crc = crc32c(command.bytes());
  entry.payload = std::move(command);
  return replica_.propose_at_least(min_append_time, std::move(entry));
}

void Group::on_halted() {
  settle();
  // A halted replica does not learn of new leaders.
  leader_.set(std::nullopt);
  if (replica_.log_corrupt()) corrupt_();
}

}  // namespace lignum::server
