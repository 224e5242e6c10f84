// How a replica stamps its entries, and what replicas tell one another about time. Part of Replica;
// see replica.h.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <utility>
#include <variant>

#include <fmt/format.h>
#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/base/ports.h"
#include "server/replica/clocks.h"
#include "server/replica/replica.h"
#include "storage/log/log.h"

namespace lignum::server {

Result<LogId> Replica::propose(Entry entry) { return propose_at_least(0, std::move(entry)); }

Result<LogId> Replica::propose_at_least(TimeUs time, Entry entry) {
  if (!admitting()) return std::unexpected(refusal());
  const Now now = ports_.now();
  if (const auto step = clock_.observe(now)) on_clock_step(*step);
  // Every later stamp is above one that was given, though no entry took it.
  if (core_.transferring()) return fail(Errc::kNotLeader, "the leader hands its group over");
  entry.header.append_time = clock_.stamp_at_least(now, time);
  const TimeUs stamp = entry.header.append_time;
  const std::size_t bytes = entry.payload.size() + kLogEntryWeight;
  auto id = core_.propose(std::move(entry));
  if (id) {
    last_proposed_ = stamp;
    unstaged_bytes_ += bytes;
    schedule_pump();
  }
  return id;
}

TimeUs Replica::last_stamp() const {
  const bool in_flight = core_.last().index > applied_.id.index;
  return in_flight ? std::max(last_proposed_, applied_.append_time) : applied_.append_time;
}

// Rule F1. Where nobody takes over this one goes on: its stamps rise whatever the clock says.
void Replica::on_clock_step(std::int64_t by_us) {
  const bool others = successor().has_value();
  ports_.report(Severity::kWarn, fmt::format("group {}: the wall clock stepped by {} ms; {}",
                                             group_.value(), by_us / 1000,
                                             others ? "another node is asked to lead the group"
                                                    : "append times stay strictly rising"));
  if (!others || core_.transferring()) return;
  hand_overs_tried_ = 0;
  give_away();
}

void Replica::tell_time(net::PeerMessage& message) const {
  message.highest_stamp = highest_stamp_.get();
  const Now now = ports_.now();
  const bool leads = core_.role() == raft::Role::kLeader;
  if (leads && confirmed_clock_.unbroken()) message.confirmed_us = confirmed_clock_.at(now);
  message.wall_ahead_us = confirmed_clock_.wall_ahead(now);
}

void Replica::hear_time(const net::PeerMessage& message) {
  highest_stamp_.raise(message.highest_stamp);
  const auto* const sent = std::get_if<raft::Message>(&message.body);
  if (sent == nullptr) return;
  const Now now = ports_.now();
  confirmed_clock_.hear(sent->from, message.wall_ahead_us, now);
  const Term term = raft::term_of(*sent);
  const bool of_leader = std::holds_alternative<raft::AppendEntries>(sent->body) ||
                         std::holds_alternative<raft::Heartbeat>(sent->body);
  if (of_leader && term >= core_.term() && message.confirmed_us) {
    confirmed_clock_.follow(term, *message.confirmed_us, now);
  }
}

}  // namespace lignum::server
