#include "server/group/open_work.h"

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include <fmt/format.h>
#include "raft/core.h"
#include "server/group/data_group.h"
#include "server/group/meta_group.h"
#include "server/replica/replica.h"

namespace lignum::server {

std::string describe(const OpenWork& work) {
  const std::array<std::pair<std::string_view, std::uint64_t>, 10> parts = {
      {{"callers await entries", work.entries_awaited},
       {"reads unconfirmed", work.reads_unconfirmed},
       {"reads parked", work.reads_parked},
       {"appends queued", work.appends_queued},
       {"queued bytes", work.queued_bytes},
       {"batches in flight", work.in_flight},
       {"incoming bytes", work.incoming_bytes},
       {"uncommitted bytes", work.uncommitted_bytes},
       {"unanswered bytes", work.unanswered_bytes},
       {"clients await producer ids", work.producers_waiting}}};
  std::string text;
  for (const auto& [name, count] : parts) {
    if (count > 0) text += fmt::format("{}{} {}", text.empty() ? "" : ", ", count, name);
  }
  return text;
}

OpenWork Replica::open_work() const {
  const raft::CoreLoad load = core_.load();
  return {.entries_awaited = waiters_.size(),
          .reads_unconfirmed = reads_.size() + load.reads,
          .incoming_bytes = room_.incoming_bytes(),
          .uncommitted_bytes = load.uncommitted_bytes + room_.unstaged_bytes(),
          .unanswered_bytes = load.inflight_bytes};
}

OpenWork DataGroup::open_work() const {
  OpenWork work = replica_.open_work();
  work.reads_parked = reader_.parked() + changes_.parked();
  work.appends_queued = queue_.size();
  for (const auto& [shard, appends] : held_) work.appends_queued += appends.size();
  work.queued_bytes = queued_bytes_;
  work.in_flight = admission_.in_flight();
  return work;
}

OpenWork MetaGroup::open_work() const {
  OpenWork work = replica_.open_work();
  work.producers_waiting = producers_waiting_.size();
  return work;
}

}  // namespace lignum::server
