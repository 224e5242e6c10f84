#pragma once

// The audit outbox: the part of the cluster metadata that holds audit events from their commit
// until the metadata leader has copied them to the audit stream (docs/design/0042-audit-log.md).
//
// Events are numbered from 1, in commit order. The head is the newest event that is known to be in
// the stream. A best-effort event is one whose loss is acceptable if it is counted, such as a
// login.
//
// Owned by MetaState, and deterministic. It has no key-value pairs until its first event.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class AuditEvent;
class AuditEvents;
class MetaCommand;
}  // namespace lignum::schema

namespace lignum::server {

struct AuditHead {
  // The number of the event; 0 if none was copied yet.
  std::uint64_t event = 0;
  // The offset and SHA-256 of its record.
  std::uint64_t offset = 0;
  std::string hash{};
};

// These return commands as payloads of log entries.
[[nodiscard]] Payload encode_add_audit_events(const schema::AuditEvents& events);
// Removes the events up to `head` from the outbox.
[[nodiscard]] Payload encode_audit_copied(const AuditHead& head);

// Returns an event of kind "system", which reports a gap in the audit log.
[[nodiscard]] schema::AuditEvent audit_gap_event(std::string_view action, std::string detail,
                                                 WallTime time);

class AuditOutbox {
 public:
  // The key of the outbox's own record, and the prefix of the keys of its events.
  static constexpr std::string_view kKey = "o";
  // With this many events, changes are refused. Only events that report gaps are still added.
  static constexpr std::size_t kEventsMax = 10'000;
  // With this many, best-effort events are dropped, so that they never cause a refusal.
  static constexpr std::size_t kBestEffortMax = 5000;
  // A repeated AuditEvents command is recognized among this many earlier ones.
  static constexpr std::size_t kRecentIdsMax = 1024;

  // Fails with kOverloaded if the change that `event` describes must be refused.
  [[nodiscard]] Result<void> check_room(const schema::AuditEvent& event) const;
  // Adds the event of a change, or only counts it if the outbox is full.
  void add(const schema::AuditEvent& event);
  // Applies one of the two commands above. Fails like check_room(), and then changes nothing.
  [[nodiscard]] Result<void> apply(const schema::MetaCommand& command, WallTime now);
  // After these, the stream may have events that this state has never seen, so their numbers are
  // skipped. Both add an event, unless the outbox was never used. `steps` counts the recoveries.
  void note_recovery(std::uint64_t steps, WallTime now);
  void note_restore();

  // The waiting events by number, as serialized schema::AuditEvent.
  [[nodiscard]] const std::map<std::uint64_t, std::string>& events() const { return events_; }
  // The number of the newest event; 0 if there never was one.
  [[nodiscard]] std::uint64_t last_event() const { return last_event_; }
  [[nodiscard]] const AuditHead& head() const { return head_; }

  // As in StateMachine.
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each(const CopyableFunction<void(std::string_view, std::string_view)>& visit) const;
  [[nodiscard]] Result<void> restore(std::string_view key, std::string_view value);

 private:
  [[nodiscard]] Result<void> add_all(const schema::AuditEvents& batch);
  void remove_copied(AuditHead head);
  // Turns the counts of missing events into events, if there is room.
  void report_gaps(WallTime now);
  void skip_numbers(std::uint64_t steps, const schema::AuditEvent& event);
  void push(const schema::AuditEvent& event);
  [[nodiscard]] std::string record() const;

  std::map<std::uint64_t, std::string> events_;
  std::uint64_t last_event_ = 0;
  AuditHead head_;
  // Best-effort events and changes that were not recorded, and that no event reports yet.
  std::uint64_t dropped_ = 0;
  std::uint64_t skipped_ = 0;
  std::deque<std::uint64_t> recent_ids_;
  // The outbox has a record.
  bool used_ = false;
  // What take_changes() has to write.
  bool record_changed_ = false;
  std::set<std::uint64_t> changed_events_;
};

}  // namespace lignum::server
