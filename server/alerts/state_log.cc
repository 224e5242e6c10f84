#include "server/alerts/state_log.h"

#include <algorithm>
#include <cstddef>
#include <expected>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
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
  for (auto& series : *older.mutable_state()->mutable_series()) series.clear_updated_us();
  return older.SerializeAsString();
}

bool parse_entry(std::string_view value, schema::AlertLogEntry& entry) {
  return entry.ParseFromArray(value.data(), static_cast<int>(value.size())) &&
         !entry.cluster().empty();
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
  states_.clear();
  progress_.clear();
  queue_.clear();
  queued_bytes_ = 0;
  TRY_ASSIGN(bounds, store_.open());
  next_ = bounds.next;
  TRY_ASSIGN(first, find_checkpoint(store_, bounds));
  replay_from_ = std::max(first, bounds.start);
  if (bounds.start < bounds.next) {
    TRY(store_.read({.start = replay_from_, .next = next_}, [this](std::string_view value) {
      schema::AlertLogEntry entry;
      if (parse_entry(value, entry) && entry.cluster() == cluster_) replay(std::move(entry));
    }));
  }
  loaded_ = true;
  return checkpoint(now);
}

Result<void> StateLog::checkpoint(MonotonicTime now) {
  changed_ = true;
  checkpoint_at_ = now;
  return commit(now);
}

void StateLog::replay(schema::AlertLogEntry entry) {
  for (const std::string& name : entry.evaluated()) {
    const auto found = states_.find(name);
    if (found == states_.end()) continue;
    auto state = std::make_shared<schema::AlertRuleState>(*found->second);
    state->set_evaluated_us(entry.evaluated_us());
    found->second = std::move(state);
  }
  if (!entry.has_state()) return;
  const std::string name = entry.state().rule().name();
  if (entry.state().removed() && entry.state().outbox().empty()) {
    states_.erase(name);
  } else {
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
  progress_.erase(entry.state().rule().name());
  enqueue(entry);
  replay(std::move(entry));
}

void StateLog::stage_progress(schema::AlertLogEntry entry) {
  CHECK(loaded_ && entry.events().empty());
  changed_ = true;
  const schema::AlertRuleState& state = entry.state();
  if (state.evaluated_us() != states_.at(state.rule().name())->evaluated_us()) {
    progress_[state.rule().name()] = wall_time(state.evaluated_us());
  }
  replay(std::move(entry));
}

bool StateLog::is_full() const { return queued_bytes_ >= kQueuedBytesMax; }

void StateLog::enqueue(schema::AlertLogEntry& entry) {
  entry.set_cluster(cluster_);
  entry.set_replay_from(replay_from_.value());
  queue_.push_back({.rule = entry.events().empty() ? std::string() : entry.state().rule().name(),
                    .value = encode_entry(entry, store_.feature_level())});
  queued_bytes_ += queue_.back().value.size();
}

void StateLog::enqueue_checkpoint(MonotonicTime now) {
  const Offset first = next_ + queue_.size();
  const std::size_t bytes_before = queued_bytes_;
  for (const auto& [name, state] : states_) {
    schema::AlertLogEntry entry = edit(name);
    enqueue(entry);
  }
  // Only the last record refers to the new checkpoint, which may take several appends.
  replay_from_ = first;
  schema::AlertLogEntry last;
  enqueue(last);
  checkpoint_at_ = now + kCheckpointEvery;
  bytes_to_checkpoint_ =
      std::max(kCheckpointAfterBytesMin, kBytesPerCheckpointByte * (queued_bytes_ - bytes_before));
}

Result<void> StateLog::commit(MonotonicTime now) {
  CHECK(loaded_);
  if (!std::exchange(changed_, false)) return {};
  std::map<WallTime, schema::AlertLogEntry> by_time;
  for (const auto& [name, time] : std::exchange(progress_, {})) by_time[time].add_evaluated(name);
  for (auto& [time, entry] : by_time) {
    entry.set_evaluated_us(to_micros(time));
    enqueue(entry);
  }
  bytes_to_checkpoint_ -= std::min(bytes_to_checkpoint_, queued_bytes_);
  if (now >= checkpoint_at_ || bytes_to_checkpoint_ == 0) enqueue_checkpoint(now);
  if (const Result<void> appended = append_queued(); !appended) {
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
