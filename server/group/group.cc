#include "server/group/group.h"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/format/checksums.h"

namespace lignum::server {

Group::Group(ReplicaParts parts, const AppliedMark& applied, std::unique_ptr<StateMachine> machine,
             Ports& ports, std::function<void()> damaged)
    : ports_(ports),
      damaged_(std::move(damaged)),
      machine_(std::move(machine)),
      replica_(std::move(parts), applied, *machine_, ports, *this),
      reader_of_all_(replica_, ports, *machine_) {}

void Group::start(Task settled) {
  settled_ = std::move(settled);
  replica_.start();
  if (!replica_.alone()) settle();
}

void Group::settle() {
  if (settled_) std::exchange(settled_, nullptr)();
}

Refusal Group::not_admitting() const {
  return {.error = replica_.refusal(), .leader = replica_.other_leader()};
}

Result<LogId> Group::propose_entry(Payload command, TimeUs stamp_least) {
  Entry entry;
  entry.header.kind = EntryKind::kCommand;
  entry.header.payload_bytes = static_cast<std::uint32_t>(command.size());
  entry.header.payload_crc = crc32c(command.bytes());
  entry.payload = std::move(command);
  return replica_.propose_at_least(stamp_least, std::move(entry));
}

void Group::on_halted() {
  settle();
  // It hears of no new leader from now on.
  leader_.set(std::nullopt);
  if (replica_.log_damaged()) damaged_();
}

}  // namespace lignum::server
