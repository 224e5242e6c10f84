#include "server/state/meta/audit_outbox.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/state/meta/meta_state.h"
#include "storage/format/byte_order.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

constexpr std::size_t kAuditEventKeyBytes = 9;
// Far more than a recovery or restore can have lost, and a round number in decimal.
constexpr std::uint64_t kAuditNumbersSkipped = 1'000'000'000;

std::string audit_event_key(std::uint64_t number) {
  std::string key(AuditOutbox::kKey);
  key.resize(kAuditEventKeyBytes);
  store_be<std::uint64_t>(std::as_writable_bytes(std::span(key)), 1, number);
  return key;
}

void encode_audit_head(const AuditHead& head, schema::AuditHead& out) {
  out.set_event(head.event);
  out.set_offset(head.offset);
  out.set_hash(head.hash);
}

AuditHead decode_audit_head(const schema::AuditHead& head) {
  return {.event = head.event(), .offset = head.offset(), .hash = head.hash()};
}

}  // namespace

Payload encode_add_audit_events(const schema::AuditEvents& events) {
  schema::MetaCommand out;
  *out.mutable_add_audit_events() = events;
  return payload_of(out);
}

Payload encode_audit_copied(const AuditHead& head) {
  schema::MetaCommand out;
  encode_audit_head(head, *out.mutable_audit_copied());
  return payload_of(out);
}

schema::AuditEvent audit_gap_event(std::string_view action, std::string detail, WallTime time) {
  schema::AuditEvent event;
  event.set_time_us(to_micros(time));
  event.set_kind("system");
  event.set_action(std::string(action));
  event.set_detail(std::move(detail));
  return event;
}

Result<void> AuditOutbox::check_room(const schema::AuditEvent& event) const {
  if (events_.size() < kEventsMax || event.never_refused()) return {};
  return fail(Errc::kOverloaded,
              fmt::format("{} audit events are waiting for the stream '__audit', so changes need "
                          "the cluster token; run 'logctl cluster status' to find the cause",
                          events_.size()));
}

void AuditOutbox::add(const schema::AuditEvent& event) {
  if (events_.size() < kEventsMax) return push(event);
  ++skipped_;
  record_changed_ = true;
}

Result<void> AuditOutbox::apply(const schema::MetaCommand& command, WallTime now) {
  if (command.has_add_audit_events()) {
    TRY(add_all(command.add_audit_events()));
  } else {
    remove_copied(decode_audit_head(command.audit_copied()));
  }
  report_gaps(now);
  return {};
}

Result<void> AuditOutbox::add_all(const schema::AuditEvents& batch) {
  if (std::ranges::find(recent_ids_, batch.id()) != recent_ids_.end()) return {};
  if (!batch.best_effort()) {
    for (const schema::AuditEvent& event : batch.events()) TRY(check_room(event));
  }
  if (recent_ids_.size() >= kRecentIdsMax) recent_ids_.pop_front();
  recent_ids_.push_back(batch.id());
  dropped_ += batch.dropped();
  skipped_ += batch.skipped();
  used_ = record_changed_ = true;
  for (const schema::AuditEvent& event : batch.events()) {
    if (batch.best_effort() && events_.size() >= kBestEffortMax) {
      dropped_ += std::max<std::uint64_t>(1, event.count());
    } else {
      add(event);
    }
  }
  return {};
}

void AuditOutbox::remove_copied(AuditHead head) {
  if (head.event <= head_.event || head.event > last_event_) return;
  while (!events_.empty() && events_.begin()->first <= head.event) {
    changed_events_.insert(events_.begin()->first);
    events_.erase(events_.begin());
  }
  head_ = std::move(head);
  record_changed_ = true;
}

void AuditOutbox::report_gaps(WallTime now) {
  const auto report = [this, now](std::string_view action, std::string detail,
                                  std::uint64_t& count) {
    if (count == 0 || events_.size() >= kBestEffortMax) return;
    schema::AuditEvent event = audit_gap_event(action, std::move(detail), now);
    event.set_count(std::exchange(count, 0));
    push(event);
  };
  report("skip changes", "changes were made while their events could not be stored", skipped_);
  report("drop events", "logins, queries, refusals or failures were not recorded", dropped_);
}

void AuditOutbox::note_recovery(std::uint64_t steps, WallTime now) {
  skip_numbers(steps, audit_gap_event("recover metadata",
                                      "group 0 was recovered from a lost quorum; recent changes "
                                      "and their events may be lost",
                                      now));
}

void AuditOutbox::note_restore() {
  skip_numbers(1, audit_gap_event("restore backup",
                                  "the cluster was restored; changes and events after the backup "
                                  "are lost",
                                  WallTime()));
}

void AuditOutbox::skip_numbers(std::uint64_t steps, const schema::AuditEvent& event) {
  if (!used_) return;
  last_event_ = (last_event_ / kAuditNumbersSkipped + 1 + steps) * kAuditNumbersSkipped;
  push(event);
}

void AuditOutbox::push(const schema::AuditEvent& event) {
  events_.emplace(++last_event_, event.SerializeAsString());
  changed_events_.insert(last_event_);
  used_ = record_changed_ = true;
}

std::string AuditOutbox::record() const {
  schema::AuditOutboxRecord record;
  record.set_last_event(last_event_);
  encode_audit_head(head_, *record.mutable_head());
  record.set_dropped(dropped_);
  record.set_skipped(skipped_);
  record.mutable_recent_ids()->Add(recent_ids_.begin(), recent_ids_.end());
  return record.SerializeAsString();
}

void AuditOutbox::take_changes(std::vector<storage::StateWrite>& writes) {
  if (std::exchange(record_changed_, false)) {
    writes.push_back({.key = std::string(kKey), .value = record()});
  }
  for (const std::uint64_t number : std::exchange(changed_events_, {})) {
    const auto found = events_.find(number);
    writes.push_back(
        {.key = audit_event_key(number),
         .value = found == events_.end() ? std::nullopt : std::optional(found->second)});
  }
}

void AuditOutbox::for_each(
    const CopyableFunction<void(std::string_view, std::string_view)>& visit) const {
  if (used_) visit(kKey, record());
  for (const auto& [number, event] : events_) visit(audit_event_key(number), event);
}

Result<void> AuditOutbox::restore(std::string_view key, std::string_view value) {
  const auto size = static_cast<int>(value.size());
  if (key == kKey) {
    schema::AuditOutboxRecord record;
    if (used_ || !record.ParseFromArray(value.data(), size) ||
        record.head().event() > record.last_event()) {
      return fail(Errc::kCorrupt, "the record of the audit outbox cannot be read");
    }
    used_ = true;
    last_event_ = record.last_event();
    head_ = decode_audit_head(record.head());
    dropped_ = record.dropped();
    skipped_ = record.skipped();
    recent_ids_.assign(record.recent_ids().begin(), record.recent_ids().end());
    return {};
  }
  // The outbox's own record sorts first.
  const std::uint64_t number = key.size() == kAuditEventKeyBytes
                                   ? load_be<std::uint64_t>(std::as_bytes(std::span(key)), 1)
                                   : 0;
  if (number <= head_.event || number > last_event_ ||
      !schema::AuditEvent().ParseFromArray(value.data(), size) ||
      !events_.emplace(number, value).second) {
    return fail(Errc::kCorrupt, "an event in the audit outbox cannot be read");
  }
  return {};
}

}  // namespace lignum::server
