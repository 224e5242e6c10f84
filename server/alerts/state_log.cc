#include "server/alerts/state_log.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/alerts/recent_events.h"
#include "storage/format/feature_level.h"

namespace lignum::server::alerts {

namespace {

constexpr std::size_t kAppendBytes = std::size_t{2} << 20;
constexpr std::size_t kQueuedBytesMax = std::size_t{8} << 20;
// Much shorter than the retention of the stream.
constexpr Duration kCheckpointEvery = kDay;
constexpr std::size_t kCheckpointAfterBytesMin = std::size_t{256} << 10;
// Checkpoints take at most a fifth of the stream.
constexpr std::size_t kBytesPerCheckpointByte = 4;

// What the feature level does not allow yet is known only until the leader changes.
std::string encode_entry(const schema::AlertLogEntry& entry, FeatureLevel level) {
  if (level >= kRuleCoverageLevel || !entry.has_state()) return entry.SerializeAsString();
  schema::AlertLogEntry older = entry;
  older.mutable_state()->clear_coverage();
  older.mutable_state()->clear_recent_events();
  for (auto& series : *older.mutable_state()->mutable_series()) series.clear_updated_us();
  return older.SerializeAsString();
}

bool parse_entry(std::string_view value, schema::AlertLogEntry& entry) {
  return parse_proto(entry, value) && !entry.cluster().empty();
}

}  // namespace

Result<Offset> find_checkpoint(AlertStore& store, AlertStore::Bounds bounds) {
  Offset first = bounds.start;
  if (bounds.start == bounds.next) return first;
  const Offset last(bounds.next.value() - 1);
  TRY(store.read({.start = last, .next = bounds.next}, [&](std::string_view value) {
    schema::AlertLogEntry entry;
    if (parse_entry(value, entry)) first = std::min(Offset(entry.replay_from()), last);
  }));
  return first;
}

Result<void> StateLog::load(MonotonicTime now) {
  CHECK(!loaded_);
  for (const auto& [name, state] : std::exchange(states_, {})) budget_.remove(*state);
  progress_.clear();
  unwritten_.clear();
  queue_.clear();
  queued_bytes_ = 0;
  TRY_ASSIGN(bounds, store_.open());
  next_ = bounds.next;
  TRY_ASSIGN(first, find_checkpoint(store_, bounds));
  replay_from_ = std::max(first, bounds.start);
  if (bounds.start < bounds.next) TRY(replay());
  loaded_ = true;
  TRY(checkpoint(now));
  has_lost_states_ = first < bounds.start;
  return {};
}

Result<void> StateLog::checkpoint(MonotonicTime now) {
  changed_ = true;
  checkpoint_at_ = now;
  return commit(now);
}

Result<void> StateLog::replay() {
  // Changing a state copies it, so only the last evaluation of each rule is applied.
  std::map<std::string, std::int64_t> evaluated;
  TRY(store_.read({.start = replay_from_, .next = next_}, [&](std::string_view value) {
    schema::AlertLogEntry entry;
    if (!parse_entry(value, entry) || entry.cluster() != cluster_) return;
    for (const std::string& name : entry.evaluated()) evaluated[name] = entry.evaluated_us();
    if (!entry.has_state()) return;
    evaluated.erase(entry.state().rule().name());
    replace_state(std::move(entry));
  }));
  for (const auto& [name, time] : evaluated) {
    if (!states_.contains(name)) continue;
    schema::AlertLogEntry entry = edit(name);
    entry.mutable_state()->set_evaluated_us(time);
    replace_state(std::move(entry));
  }
  return {};
}

void StateLog::replace_state(schema::AlertLogEntry entry) {
  const std::string name = entry.state().rule().name();
  const auto old = states_.find(name);
  remember_events(old == states_.end() ? nullptr : old->second.get(),
                  budget_.has_space_for_events(entry.state().rule().owner()), entry);
  if (old != states_.end()) budget_.remove(*old->second);
  if (entry.state().removed() && entry.state().outbox().empty()) {
    states_.erase(name);
  } else {
    budget_.add(entry.state());
    states_[name] = std::make_shared<schema::AlertRuleState>(std::move(*entry.mutable_state()));
  }
}

schema::AlertLogEntry StateLog::edit(std::string_view rule) const {
  schema::AlertLogEntry entry;
  const auto found = states_.find(rule);
  if (found != states_.end()) *entry.mutable_state() = *found->second;
  return entry;
}

void StateLog::stage(schema::AlertLogEntry entry) {
  CHECK(loaded_ && entry.has_state());
  changed_ = true;
  const std::string& name = entry.state().rule().name();
  progress_.erase(name);
  if (entry.events().empty() && !entry.state().removed()) {
    unwritten_.insert(name);
  } else {
    unwritten_.erase(name);
    enqueue_change(entry);
  }
  replace_state(std::move(entry));
}

void StateLog::stage_progress(schema::AlertLogEntry entry) {
  CHECK(loaded_ && entry.events().empty());
  changed_ = true;
  const schema::AlertRuleState& state = entry.state();
  if (state.evaluated_us() != states_.at(state.rule().name())->evaluated_us()) {
    progress_[state.rule().name()] = wall_time(state.evaluated_us());
  }
  replace_state(std::move(entry));
}

bool StateLog::is_full() const { return queued_bytes_ >= kQueuedBytesMax; }

void StateLog::enqueue(schema::AlertLogEntry& entry) {
  entry.set_cluster(cluster_);
  entry.set_replay_from(replay_from_.value());
  queue_.push_back({.rule = entry.events().empty() ? std::string() : entry.state().rule().name(),
                    .value = encode_entry(entry, store_.feature_level())});
  queued_bytes_ += queue_.back().value.size();
}

void StateLog::enqueue_change(schema::AlertLogEntry& entry) {
  // A replay derives the recent events from the checkpoint and the entries that follow it.
  std::string recent = std::exchange(*entry.mutable_state()->mutable_recent_events(), {});
  enqueue(entry);
  entry.mutable_state()->set_recent_events(std::move(recent));
  uncharged_[entry.state().rule().owner()] += queue_.back().value.size();
}

Result<void> StateLog::enqueue_checkpoint(MonotonicTime now) {
  const Offset first = next_ + queue_.size();
  std::size_t bytes = 0;
  for (const auto& [name, state] : states_) {
    schema::AlertLogEntry entry = edit(name);
    enqueue(entry);
    bytes += queue_.back().value.size();
    // Otherwise all states would be in memory twice.
    if (is_full()) TRY(append_queued());
  }
  // Only the last record refers to the new checkpoint, which may take several appends.
  replay_from_ = first;
  schema::AlertLogEntry last;
  enqueue(last);
  checkpoint_at_ = now + kCheckpointEvery;
  bytes_to_checkpoint_ = std::max(kCheckpointAfterBytesMin, kBytesPerCheckpointByte * bytes);
  return {};
}

Result<void> StateLog::append_changes(MonotonicTime now) {
  for (const std::string& name : std::exchange(unwritten_, {})) {
    schema::AlertLogEntry entry = edit(name);
    enqueue_change(entry);
  }
  for (const auto& [owner, bytes] : std::exchange(uncharged_, {})) {
    budget_.charge_write(owner, bytes, now);
  }
  std::map<WallTime, schema::AlertLogEntry> by_time;
  for (const auto& [name, time] : std::exchange(progress_, {})) by_time[time].add_evaluated(name);
  for (auto& [time, entry] : by_time) {
    entry.set_evaluated_us(to_micros(time));
    enqueue(entry);
  }
  bytes_to_checkpoint_ -= std::min(bytes_to_checkpoint_, queued_bytes_);
  if (now >= checkpoint_at_ || bytes_to_checkpoint_ == 0) TRY(enqueue_checkpoint(now));
  return append_queued();
}

Result<void> StateLog::commit(MonotonicTime now) {
  CHECK(loaded_);
  has_lost_states_ = false;
  if (!std::exchange(changed_, false)) return {};
  if (const Result<void> appended = append_changes(now); !appended) {
    loaded_ = false;
    if (appended.error().code() == Errc::kOffsetMismatch) {
      committed_ = std::make_shared<const RuleStates>();
    }
    return std::unexpected(appended.error());
  }
  committed_ = std::make_shared<const RuleStates>(states_);
  return {};
}

Result<void> StateLog::append_queued() {
  std::vector<AlertStore::Record> records = std::exchange(queue_, {});
  queued_bytes_ = 0;
  for (std::size_t at = 0; at < records.size();) {
    std::vector<AlertStore::Record> batch;
    for (std::size_t bytes = 0; at < records.size() && bytes < kAppendBytes; ++at) {
      bytes += batch.emplace_back(std::move(records[at])).value.size();
    }
    const std::size_t count = batch.size();
    TRY(store_.append(next_, std::move(batch)));
    next_ = next_ + count;
  }
  return {};
}

}  // namespace lignum::server::alerts
