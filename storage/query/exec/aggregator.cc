#include "storage/query/exec/aggregator.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <numeric>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/distinct_sketch.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"

namespace lignum::query {

namespace {

constexpr Aggregator::Group kNoGroup = KeyTable::kNone;

std::int64_t detail_tag(Aggregator::Group group, std::int32_t bucket = 0) {
  if (group == kNoGroup) return KeyTable::kSkip;
  return std::int64_t{group} << 32 | static_cast<std::uint32_t>(bucket);
}
Aggregator::Group group_in_tag(std::int64_t tag) {
  return static_cast<Aggregator::Group>(tag >> 32);
}
std::int32_t bucket_in_tag(std::int64_t tag) { return static_cast<std::int32_t>(tag); }

// Keys are compared by their encoding, so a length must not have a longer form than necessary.
std::string_view read_key_cells(StateReader& in, std::size_t count) {
  const std::string_view encoded = in.text().value_or("");
  StateReader cells(encoded);
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < count; ++i)
    bytes += StateWriter::text_bytes(cells.text().value_or(""));
  in.require(bytes == encoded.size() && cells.check());
  return encoded;
}

// Inserts the keys that read(0) to read(count - 1) return, and returns their numbers.
template <class Read>
std::vector<std::uint32_t> insert_each(KeyTable& table, std::size_t count, const Read& read) {
  constexpr std::size_t kKeysPerCall = 256;
  std::vector<std::uint32_t> numbers(count);
  std::vector<KeyTable::Key> keys;
  for (std::size_t done = 0; done < count;) {
    const std::span<std::uint32_t> rest = std::span(numbers).subspan(done);
    keys.resize(std::min(rest.size(), kKeysPerCall));
    for (KeyTable::Key& key : keys) key = read(done++);
    table.insert(keys, rest);
  }
  return numbers;
}

// Calls add(position, weight) for each row that has a group.
template <class Add>
void each_grouped_row(std::span<const Aggregator::Group> groups,
                      std::span<const std::uint64_t> weights, const Add& add) {
  for (std::size_t i = 0; i < groups.size(); ++i) {
    if (groups[i] != kNoGroup) add(i, weights.empty() ? 1 : weights[i]);
  }
}

}  // namespace

// ---------------------------------------------------------------- the details of all groups

void Aggregator::Details::link() {
  for (auto key = static_cast<std::uint32_t>(next.size()); key < keys.size(); ++key) {
    const Group group = group_in_tag(keys[key].tag);
    if (group >= first.size()) first.resize(group + std::size_t{1}, KeyTable::kNone);
    next.push_back(std::exchange(first[group], key));
  }
}

std::vector<std::int64_t> Aggregator::Details::renumber(std::span<const Group> groups) {
  std::vector<std::int64_t> tags(keys.size());
  for (std::size_t key = 0; key < tags.size(); ++key) {
    tags[key] = detail_tag(groups[group_in_tag(keys[key].tag)], bucket_in_tag(keys[key].tag));
  }
  keys.retag(tags);
  first.clear();
  next.clear();
  link();
  return tags;
}

template <class Visit>
void Aggregator::Details::for_each(Group group, const Visit& visit) const {
  if (group >= first.size()) return;
  for (std::uint32_t key = first[group]; key != KeyTable::kNone; key = next[key]) visit(key);
}

std::size_t Aggregator::Details::bytes(Group group) const {
  std::size_t bytes = 0;
  for_each(group,
           [&](std::uint32_t key) { bytes += KeyTable::kKeyBytes + keys[key].cells.size(); });
  return bytes;
}

// ---------------------------------------------------------------- one measure

Result<void> Aggregator::Accumulators::insert_keys(Arena& arena, std::span<const Group> groups,
                                                   const Values& values,
                                                   const KeyTable::Admit& admit) {
  if (measure.edge) edges.propose(groups, values.text, values.orders);
  if (!measure.distinct && !measure.histogram) return {};
  TRY_ASSIGN(tags, arena.allocate<std::int64_t>(groups.size()));
  if (measure.distinct) {
    for (std::size_t i = 0; i < tags.size(); ++i) {
      tags[i] = detail_tag(values.text.codes[i] == Vector::kAbsent ? kNoGroup : groups[i]);
    }
    TRY(distinct.keys.insert(
        arena, {.count = tags.size(), .tags = tags, .cells = {&values.text, 1}}, admit));
  }
  if (!measure.histogram) return {};
  for (std::size_t i = 0; i < tags.size(); ++i) {
    const bool is_number = values.numbers.kinds[i] == NumberVector::Kind::kNumber;
    tags[i] = detail_tag(is_number ? groups[i] : kNoGroup, bucket_of(values.numbers.values[i]));
  }
  TRY_ASSIGN(inserted, buckets.keys.insert(arena, {.count = tags.size(), .tags = tags}, admit));
  row_buckets = inserted;
  return {};
}

void Aggregator::Accumulators::update(std::span<const Group> groups, const Values& values,
                                      std::span<const std::uint64_t> weights) {
  edges.commit();
  // The compiler would have to load members again after each store.
  const std::span<Summary> all = summaries;
  const auto [kinds, numbers] = values.numbers;
  const std::span<const std::uint32_t> codes = values.text.codes;
  if (!measure.numbers) {
    return each_grouped_row(groups, weights, [&](std::size_t i, std::uint64_t weight) {
      if (codes[i] != Vector::kAbsent) all[groups[i]].values += weight;
    });
  }
  each_grouped_row(groups, weights,
                   [&, needs_sum = measure.sum](std::size_t i, std::uint64_t weight) {
                     Summary& summary = all[groups[i]];
                     const NumberVector::Kind kind = kinds[i];
                     if (kind != NumberVector::Kind::kAbsent) summary.values += weight;
                     if (kind != NumberVector::Kind::kNumber) return;
                     const double number = numbers[i];
                     summary.numbers += weight;
                     summary.least = std::min(summary.least, number);
                     summary.most = std::max(summary.most, number);
                     if (needs_sum) summary.sum.add(number, weight);
                   });
  if (!measure.histogram) return;
  each_grouped_row(groups, weights,
                   [this, keys = row_buckets](std::size_t i, std::uint64_t weight) {
                     if (keys[i] != KeyTable::kNone) bucket_counts[keys[i]] += weight;
                   });
}

void Aggregator::Accumulators::add_numbers(Group group, const Numbers& numbers) {
  if (group == kNoGroup || numbers.count == 0) return;
  Summary& summary = summaries[group];
  summary.numbers += numbers.count;
  summary.sum.add(numbers.sum);
  summary.least = std::min(summary.least, numbers.least);
  summary.most = std::max(summary.most, numbers.most);
  for (const auto& [number, times] : numbers.rounded)
    add_to_bucket(group, bucket_of(number), times);
}

void Aggregator::Accumulators::add_to_bucket(Group group, std::int32_t bucket,
                                             std::uint64_t times) {
  if (group == kNoGroup) return;
  const std::uint32_t key = buckets.keys.insert({.tag = detail_tag(group, bucket)});
  if (key == bucket_counts.size()) bucket_counts.push_back(0);
  bucket_counts[key] += times;
}

void Aggregator::Accumulators::write_state(StateWriter& out) const {
  CHECK(sketches.empty());
  for (const Summary& summary : summaries) {
    out.count(summary.values);
    out.count(summary.numbers);
    if (summary.numbers == 0) continue;
    for (const double number : {summary.sum.value(), summary.least, summary.most}) out.real(number);
  }
  out.count(buckets.keys.size());
  for (std::size_t key = 0; key < buckets.keys.size(); ++key) {
    out.count(group_in_tag(buckets.keys[key].tag));
    out.integer(bucket_in_tag(buckets.keys[key].tag));
    out.count(bucket_counts[key]);
  }
  out.count(distinct.keys.size());
  for (std::size_t key = 0; key < distinct.keys.size(); ++key) {
    out.count(group_in_tag(distinct.keys[key].tag));
    out.text(distinct.keys[key].cells);
  }
  if (measure.edge) edges.write_state(out);
}

void Aggregator::Accumulators::merge_state(StateReader& in, std::span<const Group> groups) {
  for (const Group group : groups) {
    const std::uint64_t values = in.count();
    if (group != kNoGroup) summaries[group].values += values;
    const std::uint64_t count = in.count();
    if (count == 0) continue;
    const Numbers more{
        .count = count, .sum = in.real(), .least = in.real(), .most = in.real(), .rounded = {}};
    in.require(count <= values && more.least <= more.most);
    add_numbers(group, more);
  }
  const auto read_group = [&] {
    const std::uint64_t index = in.count();
    in.require(index < groups.size());
    return index < groups.size() ? groups[index] : kNoGroup;
  };
  for (std::size_t left = in.length(); left > 0; --left) {
    const Group group = read_group();
    const std::int64_t bucket = in.integer();
    in.require(measure.histogram && bucket >= -kBucketMax && bucket <= kBucketMax);
    add_to_bucket(group, static_cast<std::int32_t>(bucket), in.count());
  }
  insert_each(distinct.keys, in.length(3), [&](std::size_t /*index*/) {
    in.require(measure.distinct);
    return Key{.tag = detail_tag(read_group()), .cells = read_key_cells(in, 1)};
  });
  if (measure.edge) edges.merge_state(in, groups);
}

void Aggregator::Accumulators::add_distinct_to(DistinctSketch& sketch, Group group) const {
  distinct.for_each(group, [&](std::uint32_t key) {
    sketch.add(StateReader(distinct.keys[key].cells).text().value_or(""));
  });
}

void Aggregator::Accumulators::sketch_sets_above(std::size_t bytes) {
  std::vector<Group> groups(distinct.first.size());
  for (Group group = 0; group < groups.size(); ++group) {
    const bool converts = sketches.contains(group) || distinct.bytes(group) > bytes;
    if (converts) add_distinct_to(sketches[group], group);
    groups[group] = converts ? kNoGroup : group;
  }
  if (!sketches.empty()) distinct.renumber(groups);
}

// ---------------------------------------------------------------- adding

Aggregator::Aggregator(std::size_t cells, std::span<const Measure> measures,
                       std::size_t extra_bytes)
    : cells_(cells),
      group_bytes_(extra_bytes + sizeof(Count) +
                   measures.size() * (sizeof(Summary) + 2 * sizeof(Group))) {
  for (const Measure& measure : measures) measures_.push_back({.measure = measure});
}

// Only new keys take memory. They are inserted first, and removed again if they do not fit. A bound
// in advance would have to assume that every row is new, and so reject large blocks of few groups.
Result<std::span<const Aggregator::Group>> Aggregator::add(Arena& arena, const Rows& rows,
                                                           std::size_t bytes_max) {
  CHECK(rows.keys.cells.size() == cells_ && rows.values.size() == measures_.size());
  auto inserted = insert_keys(arena, rows, bytes_max);
  if (!inserted) {
    keys_.truncate(counts_.size());
    for (Accumulators& each : measures_) {
      each.buckets.keys.truncate(each.buckets.next.size());
      each.distinct.keys.truncate(each.distinct.next.size());
      each.edges.abandon();
    }
    return inserted;
  }
  commit_keys();
  add_rows(*inserted, rows.weights);
  for (std::size_t i = 0; i < measures_.size(); ++i) {
    measures_[i].update(*inserted, rows.values[i], rows.weights);
  }
  return inserted;
}

void Aggregator::add_rows(std::span<const Group> groups, std::span<const std::uint64_t> weights) {
  std::uint64_t added = 0;
  for (std::size_t i = 0; i < groups.size(); ++i) {
    if (groups[i] == kNoGroup) continue;
    const std::uint64_t weight = weights.empty() ? 1 : weights[i];
    counts_[groups[i]].rows += weight;
    added += weight;
  }
  total_ += added;
}

Result<std::span<const Aggregator::Group>> Aggregator::insert_keys(Arena& arena, const Rows& rows,
                                                                   std::size_t bytes_max) {
  const std::size_t before = bytes();
  const auto check = [&](std::size_t key_bytes) -> Result<void> {
    TRY(check_work(key_bytes + rows.keys.count));
    if (bytes() > bytes_max) return fail(Errc::kTooLarge, "the groups do not fit into one reply");
    // A key is built, and then copied.
    return arena.reserve(bytes() - before + 2 * key_bytes);
  };
  const KeyTable::Admit admit = std::cref(check);
  TRY_ASSIGN(groups, keys_.insert(arena, rows.keys, admit));
  for (std::size_t i = 0; i < measures_.size(); ++i) {
    TRY(measures_[i].insert_keys(arena, groups, rows.values[i], admit));
  }
  TRY(check(0));
  return groups;
}

void Aggregator::commit_keys() {
  counts_.resize(size(), {.error_max = error_max_});
  for (Accumulators& each : measures_) {
    each.summaries.resize(size());
    each.bucket_counts.resize(each.buckets.keys.size());
    each.buckets.link();
    each.distinct.link();
  }
}

Aggregator::Group Aggregator::add(Key key, std::uint64_t count) {
  const Group group = keys_.insert(key);
  if (group == kNoGroup) return group;
  if (group == counts_.size()) commit_keys();
  counts_[group].rows += count;
  total_ += count;
  return group;
}

void Aggregator::add_numbers(Group group, std::size_t measure, const Numbers& numbers) {
  if (group == kNoGroup) return;
  measures_[measure].summaries[group].values += numbers.count;
  measures_[measure].add_numbers(group, numbers);
  commit_keys();
}

void Aggregator::write_state(StateWriter& out) const {
  CHECK(error_max_ == 0);
  out.count(size());
  for (Group group = 0; group < size(); ++group) {
    out.integer(keys_[group].tag);
    out.text(keys_[group].cells);
    out.count(count(group));
  }
  for (const Accumulators& each : measures_) each.write_state(out);
}

Result<std::vector<Aggregator::Group>> Aggregator::merge_state(
    StateReader& in, const CopyableFunction<std::int64_t(std::int64_t)>& retag) {
  // With the least size of a group, a short state cannot make the arrays large.
  std::vector<std::uint64_t> rows(in.length(3 + cells_ + 2 * measures_.size()));
  // Consecutive groups mostly have the same tag, and `retag` may have to consult a time zone.
  std::optional<std::int64_t> last_tag;
  Key key;
  std::vector<Group> groups = insert_each(keys_, rows.size(), [&](std::size_t i) {
    const std::int64_t tag = in.integer();
    if (std::exchange(last_tag, tag) != tag) key.tag = retag(tag);
    key.cells = read_key_cells(in, cells_);
    rows[i] = in.count();
    in.require(static_cast<std::int64_t>(rows[i]) > 0);
    return key;
  });
  if (!in.check()) keys_.truncate(counts_.size());
  TRY(in.check());
  commit_keys();
  add_rows(groups, rows);
  for (Accumulators& each : measures_) each.merge_state(in, groups);
  commit_keys();
  TRY(in.check());
  return groups;
}

// ---------------------------------------------------------------- removing

void Aggregator::regroup(std::span<const Group> targets) {
  CHECK(targets.size() == size());
  std::vector<Group> renumbered(size(), kNoGroup);
  std::vector<std::int64_t> tags(size(), KeyTable::kSkip);
  for (Group group = 0, kept = 0; group < size(); ++group) {
    const Group target = targets[group];
    if (target == group) {
      renumbered[group] = kept++;
      tags[group] = keys_[group].tag;
    } else if (target != kNoGroup) {
      counts_[target].rows += count(group);
      for (std::size_t i = 0; i < measures_.size(); ++i) add_numbers(target, i, numbers(group, i));
    }
  }
  keys_.retag(tags);
  keep_groups(counts_, targets);
  for (Accumulators& each : measures_) {
    keep_groups(each.summaries, targets);
    each.renumber_details(renumbered);
  }
}

void Aggregator::Accumulators::renumber_details(std::span<const Group> groups) {
  edges.renumber(groups);
  distinct.renumber(groups);
  const std::vector<std::int64_t> tags = buckets.renumber(groups);
  for (std::size_t key = 0, kept = 0; key < tags.size(); ++key) {
    if (tags[key] != KeyTable::kSkip) bucket_counts[kept++] = bucket_counts[key];
  }
  bucket_counts.resize(buckets.keys.size());
  for (auto rest = std::exchange(sketches, {}); !rest.empty();) {
    auto sketch = rest.extract(rest.begin());
    sketch.key() = groups[sketch.key()];
    if (sketch.key() != kNoGroup) sketches.insert(std::move(sketch));
  }
}

// An estimated number of distinct values is a smaller loss than a missing group, so the largest
// sets become sketches first. Then the rarest groups are dropped. That is a Misra-Gries summary
// which keeps each key's own error, as in lossy counting (Manku and Motwani, VLDB 2002).
std::vector<Aggregator::Group> Aggregator::shrink_to(std::size_t bytes_max) {
  for (std::size_t set_bytes = DistinctSketch::kSketchBytes << 10;
       set_bytes >= DistinctSketch::kSketchBytes && bytes() > bytes_max; set_bytes /= 4) {
    for (Accumulators& each : measures_) each.sketch_sets_above(set_bytes);
  }
  std::vector<Group> targets(size());
  std::iota(targets.begin(), targets.end(), 0U);
  const auto upper_bound = [this](Group group) { return count(group) + counts_[group].error_max; };
  std::vector<Group> rarest = targets;
  std::ranges::sort(rarest, {}, [&](Group group) { return std::pair(upper_bound(group), group); });
  for (std::size_t i = 0, left = bytes(); i + 1 < rarest.size() && left > bytes_max; ++i) {
    error_max_ = std::max(error_max_, upper_bound(rarest[i]));
    left -= bytes(rarest[i]);
    targets[rarest[i]] = kNoGroup;
  }
  regroup(targets);
  return targets;
}

void Aggregator::clear() {
  // Assigning an empty string would not free the memory of a table.
  const KeyTable freed_keys = std::exchange(keys_, {});
  counts_ = std::vector<Count>();
  for (const Accumulators& freed : std::exchange(measures_, {})) {
    measures_.push_back({.measure = freed.measure});
  }
}

// ---------------------------------------------------------------- results

std::uint64_t Aggregator::values(Group group, std::size_t measure) const {
  return measures_[measure].summaries[group].values;
}

std::uint64_t Aggregator::total_numbers(std::size_t measure) const {
  std::uint64_t total = 0;
  for (const Summary& summary : measures_[measure].summaries) total += summary.numbers;
  return total;
}

Numbers Aggregator::numbers(Group group, std::size_t measure) const {
  const Accumulators& all = measures_[measure];
  const Summary& summary = all.summaries[group];
  if (summary.numbers == 0) return {};
  Numbers numbers{.count = summary.numbers,
                  .sum = summary.sum.value(),
                  .least = summary.least,
                  .most = summary.most,
                  .rounded = {}};
  all.buckets.for_each(group, [&](std::uint32_t key) {
    numbers.rounded[bucket_value(bucket_in_tag(all.buckets.keys[key].tag))] +=
        all.bucket_counts[key];
  });
  return numbers;
}

Aggregator::Distinct Aggregator::distinct(Group group, std::size_t measure) const {
  const Accumulators& all = measures_[measure];
  if (const auto known = all.sketches.find(group); known != all.sketches.end()) {
    DistinctSketch sketch = known->second;
    all.add_distinct_to(sketch, group);
    return {.count = sketch.count(), .is_estimate = true};
  }
  Distinct exact;
  all.distinct.for_each(group, [&](std::uint32_t /*key*/) { ++exact.count; });
  return exact;
}

std::size_t Aggregator::bytes() const {
  std::size_t bytes = keys_.bytes() + size() * group_bytes_;
  for (const Accumulators& each : measures_) {
    bytes += each.buckets.keys.bytes() + each.distinct.keys.bytes() + each.edges.bytes() +
             each.sketches.size() * DistinctSketch::kSketchBytes;
  }
  return bytes;
}

std::size_t Aggregator::bytes(Group group) const {
  std::size_t bytes = KeyTable::kKeyBytes + keys_[group].cells.size() + group_bytes_;
  for (const Accumulators& each : measures_) {
    bytes += each.buckets.bytes(group) + each.distinct.bytes(group) + each.edges.bytes(group) +
             each.sketches.count(group) * DistinctSketch::kSketchBytes;
  }
  return bytes;
}

}  // namespace lignum::query
