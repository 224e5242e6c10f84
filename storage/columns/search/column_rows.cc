#include "storage/columns/search/column_rows.h"

#include <algorithm>
#include <boost/container_hash/hash.hpp>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <numeric>
#include <optional>
#include <span>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/block_values.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/shape_classes.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_fields.h"
#include "storage/query/condition.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
#include "storage/text/encoding.h"
#include "storage/text/secret_hash.h"

namespace lignum::columns {

using query::NumberVector;
using query::Row;
using query::RowLayout;
using query::RowPosition;
using query::Selection;
using query::Vector;

namespace {

void add_rows_in_scope(const BlockBatch& batch, const SearchScope& scope, std::vector<Row>& rows) {
  if (batch.append_time < scope.since || batch.append_time >= scope.until) return;
  const auto row_of = [&batch](Offset offset) {
    const std::uint64_t before = std::max(offset, batch.base) - batch.base;
    return batch.first_row + static_cast<Row>(std::min<std::uint64_t>(before, batch.rows));
  };
  const Row first = row_of(scope.from);
  const Row count = std::max(first, row_of(scope.below)) - first;
  rows.resize(rows.size() + count);
  std::iota(rows.end() - count, rows.end(), first);
}

bool is_in_layout(const Slot& slot) { return is_field(slot.kind) || is_member(slot.kind); }

// The text before a member has its name, and those of the objects that begin there.
bool has_dotted_name(const Slot& slot) { return is_member(slot.kind) && slot.text.contains('.'); }

// RowLayout::Slot::id of a slot with a column is its position among all values of a row, as if
// every column had this many. That of a split field follows those, by its number in the dictionary.
constexpr std::size_t kFirstSplitId = kShapeSlotsMax * kColumnsMax;

RowLayout::Slot layout_slot(const Slot& slot, const Dictionary& dictionary) {
  using Kind = RowLayout::Slot::Kind;
  if (slot.kind == SlotKind::kSplitField) {
    return {.name = slot.name,
            .id = kFirstSplitId + static_cast<std::size_t>(&slot - dictionary.slots.data()),
            .is_object = true};
  }
  const std::size_t id = slot.earlier * kColumnsMax + slot.column;
  if (is_field(slot.kind)) {
    return {.kind = slot.kind == SlotKind::kField ? Kind::kField : Kind::kNullField,
            .name = field_name_of(slot),
            .id = id};
  }
  if (slot.kind == SlotKind::kString) return {.kind = Kind::kString, .name = slot.name, .id = id};
  return {.kind = slot.kind == SlotKind::kLiteral ? Kind::kLiteral : Kind::kComposite,
          .name = slot.name,
          .id = id};
}

// False if origin_of() does not depend on the slot. Most levels are numbers, and most kNanos slots
// are not an origin.
bool concerns_origin(const Slot& slot) {
  const HeaderView header{.key = slot.name, .value = bytes_of(slot.text)};
  return (slot.kind == SlotKind::kLevel || slot.kind == SlotKind::kNanos) &&
         !origin_of({.headers = {&header, 1}}).empty();
}

std::string_view origin_among(SlotList slots) {
  std::vector<HeaderView> headers;
  for (const Slot& slot : slots) {
    if (concerns_origin(slot)) headers.push_back({.key = slot.name, .value = bytes_of(slot.text)});
  }
  return origin_of({.headers = headers});
}

// Numbers the distinct layouts of some classes of shapes.
class LayoutTable {
 public:
  // The arguments must outlive this object, and `arena` also its layouts.
  LayoutTable(const Dictionary& dictionary, query::Arena& arena,
              query::RowBlock::SlotPredicate is_wanted)
      : dictionary_(dictionary), arena_(arena), is_wanted_(is_wanted) {}

  // Returns the position in layouts().
  Result<std::uint32_t> add(SlotList stored, RowLayout::Message message) {
    TRY(query::check_work(stored.size() * sizeof(Slot)));
    slots_.clear();
    for (const Slot& slot : stored) {
      if (!is_in_layout(slot)) continue;
      const auto [known, is_new] = wanted_.try_emplace(&slot);
      if (is_new) known->second = is_wanted_(layout_slot(slot, dictionary_));
      if (known->second) slots_.push_back(layout_slot(slot, dictionary_));
    }
    RowLayout layout{.rows = {},
                     .slots = slots_,
                     .message = message,
                     .has_dotted_names = std::ranges::any_of(stored, has_dotted_name),
                     .origin = origin_among(stored)};
    if (const auto known = numbers_.find(layout); known != numbers_.end()) return known->second;
    TRY(arena_.reserve(4 * sizeof layout));
    TRY_ASSIGN(slots, query::copy_to(arena_, slots_));
    layout.slots = slots;
    const auto number = static_cast<std::uint32_t>(layouts_.size());
    numbers_.emplace(layouts_.emplace_back(layout), number);
    return number;
  }

  // Their `rows` are empty.
  [[nodiscard]] std::vector<RowLayout>& layouts() { return layouts_; }

 private:
  // The hash and the equality of layouts, without their rows.
  struct Identity {
    std::size_t operator()(const RowLayout& layout) const {
      std::size_t hash = SecretHash()(layout.origin);
      for (const RowLayout::Slot& slot : layout.slots) {
        boost::hash_combine(hash, slot.id);
        boost::hash_combine(hash, slot.kind);
        boost::hash_combine(hash, SecretHash()(slot.name));
      }
      return hash;
    }
    bool operator()(const RowLayout& left, const RowLayout& right) const {
      return std::tie(left.message, left.has_dotted_names, left.origin) ==
                 std::tie(right.message, right.has_dotted_names, right.origin) &&
             std::ranges::equal(left.slots, right.slots);
    }
  };

  const Dictionary& dictionary_;
  query::Arena& arena_;
  const query::RowBlock::SlotPredicate is_wanted_;
  boost::unordered_flat_map<const Slot*, bool> wanted_;
  boost::unordered_flat_map<RowLayout, std::uint32_t, Identity, Identity> numbers_;
  std::vector<RowLayout> layouts_;
  // A buffer for one class.
  std::vector<RowLayout::Slot> slots_;
};

}  // namespace

// ---------------------------------------------------------------- selecting

Result<std::span<const BlockBatch>> ColumnRows::batches_of(const Run& run) {
  TRY(values_.open(run.block));
  const BlockHeader& header = values_.block().header();
  const std::size_t first = header.lower_bound(run.shard, run.first);
  const auto batches =
      std::span(header.batches).subspan(first, header.lower_bound(run.shard, run.end) - first);
  Offset end = run.first;
  for (const BlockBatch& batch : batches) {
    if (batch.base != end) return corrupt("run");
    end = end + batch.rows;
  }
  if (end != run.end) return corrupt("run");
  return batches;
}

Result<std::vector<Row>> ColumnRows::open(std::span<const ScopedRun> parts) {
  arena().reset();
  batches_.clear();
  bounds_ = *parts.front().run;
  std::vector<Row> rows;
  for (const auto& [run, scope, stream, shard] : parts) {
    CHECK(run->block == bounds_.block);
    bounds_.earliest = std::min(bounds_.earliest, run->earliest);
    bounds_.latest = std::max(bounds_.latest, run->latest);
    bounds_.levels |= run->levels;
    TRY_ASSIGN(batches, batches_of(*run));
    std::vector<Row> of_run;
    of_run.reserve(run->end - run->first);
    for (const BlockBatch& batch : batches) {
      batches_.push_back({.batch = &batch,
                          .stream = stream,
                          .shard = shard.value_or(run->shard.shard),
                          .end = batch.first_row + batch.rows});
      add_rows_in_scope(batch, scope, of_run);
    }
    const query::Node levels{.kind = query::Node::Kind::kLevels, .levels = scope.level_mask};
    TRY_ASSIGN(in_scope, filter_.matches(levels, *run, std::move(of_run)));
    if (parts.size() == 1) return in_scope;
    rows.insert(rows.end(), in_scope.begin(), in_scope.end());
  }
  return rows;
}

Result<Selection> ColumnRows::filter(const query::Node& node, Selection rows) {
  TRY_ASSIGN(found, filter_.matches(node, bounds_, {rows.begin(), rows.end()}));
  return query::copy_to(arena(), found);
}

Result<Selection> ColumnRows::candidates(const query::Node& node, Selection rows) {
  TRY_ASSIGN(found, filter_.candidates(node, {rows.begin(), rows.end()}));
  return query::copy_to(arena(), found);
}

// ---------------------------------------------------------------- fields

Result<Vector> ColumnRows::text(std::string_view field, Selection rows) {
  if (field == query::kStreamName) return streams(rows);
  return values_.text(field, rows, arena());
}

Result<Vector> ColumnRows::pattern_samples(std::string_view field, Selection rows) {
  if (field == query::kStreamName) return streams(rows);
  return values_.text(field, rows, arena(), Sampling::kByMask);
}

Result<Vector> ColumnRows::messages(Selection rows) { return text(query::kLineName, rows); }

Result<std::span<const std::uint32_t>> ColumnRows::message_sizes(Selection rows) {
  if (values_.block().header().message_sizes.bytes == 0) return RowBlock::message_sizes(rows);
  TRY_ASSIGN(all, values_.block().message_sizes());
  TRY_ASSIGN(sizes, arena().allocate<std::uint32_t>(rows.size()));
  std::ranges::transform(rows, sizes.begin(), [&](Row row) { return all[row]; });
  return sizes;
}

Result<Vector> ColumnRows::message_pairs(std::string_view name, query::PairSelector find,
                                         Selection rows) {
  const auto add_message = [name](SlotList slots, std::vector<FieldSource>& out) {
    out.emplace_back(message_source(slots)).path = name;
  };
  TRY_ASSIGN(groups, values_.locate_field(rows, query::kLineName, add_message));
  for (CellGroup& group : groups) group.find_pairs = find;
  return values_.first_values(groups, rows.size(), arena());
}

Result<NumberVector> ColumnRows::numbers(std::string_view field, Selection rows) {
  if (field == query::kStreamName) return RowBlock::numbers(field, rows);
  bool is_first_enough = true;
  const auto add_first = [&](SlotList slots, std::vector<FieldSource>& out) {
    const std::vector<FieldSource> sources = sources_of(field, slots);
    if (!sources.empty()) out.push_back(sources.front());
    if (sources.size() > 1 && !always_has_value(sources.front().reading)) is_first_enough = false;
  };
  TRY_ASSIGN(groups, values_.locate_field(rows, field, add_first));
  if (!is_first_enough) return RowBlock::numbers(field, rows);
  TRY_ASSIGN(kinds, arena().allocate<NumberVector::Kind>(rows.size()));
  TRY_ASSIGN(numbers, arena().allocate<double>(rows.size()));
  const auto set = [&](std::size_t position, std::optional<double> number) {
    kinds[position] = number ? NumberVector::Kind::kNumber : NumberVector::Kind::kText;
    numbers[position] = number.value_or(0);
    return true;
  };
  for (CellGroup& group : groups) TRY(values_.take_numbers(group, set));
  TRY_ASSIGN(rest, values_.first_values(groups, rows.size(), arena()));
  std::vector<std::optional<double>> by_entry(rest.entries.size());
  std::ranges::transform(rest.entries, by_entry.begin(), query::number_in);
  for (std::size_t i = 0; by_entry.size() > 1 && i < rows.size(); ++i) {
    if (rest.codes[i] != Vector::kAbsent) set(i, by_entry[rest.codes[i]]);
  }
  return NumberVector{.kinds = kinds, .values = numbers};
}

// ---------------------------------------------------------------- attributes

Result<std::span<const TimeMs>> ColumnRows::times(Selection rows) {
  TRY_ASSIGN(all, values_.block().row_times());
  if (rows.size() == all.size()) return all;
  TRY_ASSIGN(times, arena().allocate<TimeMs>(rows.size()));
  std::ranges::transform(rows, times.begin(), [&](Row row) { return all[row]; });
  return times;
}

Result<std::span<const std::uint32_t>> ColumnRows::nanos(Selection rows) {
  const auto is_nanos = [](const Slot& slot) { return slot.kind == SlotKind::kNanos; };
  const auto add_nanos = [&](SlotList slots, std::vector<FieldSource>& out) {
    const auto found = std::ranges::find_if(slots, is_nanos);
    if (found != slots.end()) out.push_back({.slot = &found->get()});
  };
  TRY_ASSIGN(groups,
             values_.locate(rows, {.name = kNanosHeader, .is_wanted = is_nanos}, add_nanos));
  TRY_ASSIGN(nanos, arena().allocate<std::uint32_t>(rows.size()));
  for (const CellGroup& group : groups) {
    TRY_ASSIGN(texts, values_.stored(group, arena()));
    for (std::size_t i = 0; i < group.cells.size(); ++i) {
      const Bytes digits = bytes_of(texts.entries[texts.codes[i]]);
      nanos[group.cells[i].position] = nanos_in({.key = kNanosHeader, .value = digits}).value_or(0);
    }
  }
  return nanos;
}

Result<std::span<const std::optional<Level>>> ColumnRows::levels(Selection rows) {
  TRY_ASSIGN(shapes, values_.block().row_shapes());
  TRY_ASSIGN(levels, arena().allocate<std::optional<Level>>(rows.size()));
  const std::span<const std::optional<Level>> by_shape = values_.shape_levels();
  std::ranges::transform(rows, levels.begin(), [&](Row row) { return by_shape[shapes[row]]; });
  return levels;
}

template <class Visit>
void ColumnRows::each_batch(Selection rows, const Visit& visit) const {
  auto batch = batches_.begin();
  for (std::size_t begin = 0, end = 0; begin < rows.size(); begin = end, ++batch) {
    if (batch != batches_.end() && batch->end <= rows[begin]) {
      batch = std::ranges::upper_bound(batch, batches_.end(), rows[begin], {}, &OpenBatch::end);
    }
    CHECK(batch != batches_.end());
    while (end < rows.size() && rows[end] < batch->end) ++end;
    visit(*batch, begin, end);
  }
}

Result<Vector> ColumnRows::stream_names(Selection rows, query::Arena& memory) const {
  TRY_ASSIGN(codes, memory.allocate<std::uint32_t>(rows.size()));
  TRY_ASSIGN(entries,
             memory.allocate<std::string_view>(std::min(rows.size(), batches_.size()) + 1));
  std::uint32_t code = Vector::kAbsent;
  each_batch(rows, [&](const OpenBatch& batch, std::size_t begin, std::size_t end) {
    if (code == Vector::kAbsent || entries[code] != batch.stream) entries[++code] = batch.stream;
    std::ranges::fill(codes.subspan(begin, end - begin), code);
  });
  return Vector{.codes = codes, .entries = entries.first(code + 1)};
}

Result<std::span<const RowPosition>> ColumnRows::positions(Selection rows) {
  TRY_ASSIGN(positions, arena().allocate<RowPosition>(rows.size()));
  each_batch(rows, [&](const OpenBatch& open, std::size_t begin, std::size_t end) {
    const BlockBatch& batch = *open.batch;
    for (std::size_t i = begin; i < end; ++i) {
      positions[i] = {.append_time = batch.append_time,
                      .stream_id = batch.shard.stream,
                      .shard = open.shard,
                      .offset = batch.base + (rows[i] - batch.first_row)};
    }
  });
  return positions;
}

Result<ReadRecord> ColumnRows::record(Row row) {
  TRY_ASSIGN(record, values_.record(row));
  each_batch({&row, 1}, [&](const OpenBatch& open, std::size_t /*begin*/, std::size_t /*end*/) {
    record.stream = open.stream;
    record.stream_id = open.batch->shard.stream;
    record.shard = open.shard;
    record.offset = open.batch->base + (row - open.batch->first_row);
    record.append_time = open.batch->append_time;
  });
  return record;
}

// ---------------------------------------------------------------- layouts

RowLayout::Message ColumnRows::message_of(SlotList slots) {
  if (message_source(slots).is_split()) return RowLayout::Message::kSplit;
  const Slot& slot = slots.back();
  if (slot.kind == SlotKind::kUnsplitJson) return RowLayout::Message::kUnknown;
  // The writer tries to split only a message that starts with a brace, but parsers skip white
  // space.
  const ChunkReader& chunk = *values_.block().find_chunk(slot.column);
  const auto [indented, is_new] = has_indented_json_.try_emplace(slot.column);
  if (is_new) {
    indented->second = std::ranges::any_of(chunk.column().templates, [](const Template& each) {
      return !each.text.starts_with('{') && strip_left(each.text).starts_with('{');
    });
  }
  const bool has_verbatim =
      (chunk.location().variable_kinds & kind_bit(VariableKind::kVerbatim)) != 0;
  return indented->second || has_verbatim ? RowLayout::Message::kUnknown
                                          : RowLayout::Message::kText;
}

Result<std::span<const RowLayout>> ColumnRows::partial_layouts(Selection rows, std::string_view key,
                                                               SlotPredicate is_wanted) {
  if (rows.empty()) return {};
  const auto is_needed = [&](const Slot& slot) {
    return is_whole_message(slot.kind) || concerns_origin(slot) ||
           (is_in_layout(slot) && is_wanted(layout_slot(slot, values_.dictionary())));
  };
  TRY_ASSIGN(classes,
             values_.classify(
                 {.purpose = SlotFilter::Purpose::kLayout, .name = key, .is_wanted = is_needed}));
  LayoutTable table(values_.dictionary(), arena(), is_wanted);
  std::vector<RowLayout>& layouts = table.layouts();
  std::vector<std::uint32_t> layout_numbers;
  for (const SlotList slots : classes->slots) {
    TRY_ASSIGN(number, table.add(slots, message_of(slots)));
    layout_numbers.push_back(number);
  }
  TRY_ASSIGN(sorted, arena().allocate<Row>(rows.size()));
  if (layouts.size() == 1) {
    std::ranges::copy(rows, sorted.begin());
    layouts.front().rows = sorted;
    return query::copy_to(arena(), layouts);
  }
  TRY_ASSIGN(shapes, values_.block().row_shapes());
  const auto layout_of = [&](Row row) { return layout_numbers[classes->by_shape[shapes[row]]]; };
  // A counting sort. These are first the sizes, and then the next position for each layout.
  std::vector<std::uint32_t> next(layouts.size());
  for (const Row row : rows) ++next[layout_of(row)];
  for (std::uint32_t number = 0, position = 0; number < next.size(); ++number) {
    layouts[number].rows = sorted.subspan(position, next[number]);
    next[number] = std::exchange(position, position + next[number]);
  }
  for (const Row row : rows) sorted[next[layout_of(row)]++] = row;
  std::erase_if(layouts, [](const RowLayout& layout) { return layout.rows.empty(); });
  return query::copy_to(arena(), layouts);
}

Result<std::vector<CellGroup>> ColumnRows::locate_slot(std::size_t slot, Selection rows) {
  if (slot < kFirstSplitId) {
    return values_.locate_column(
        rows, static_cast<std::uint16_t>(slot % kColumnsMax), [slot](const Slot& each) {
          return each.earlier == slot / kColumnsMax ? std::optional(Reading::kText) : std::nullopt;
        });
  }
  return values_.locate_object(rows, values_.dictionary().slots[slot - kFirstSplitId].name);
}

Result<std::span<const double>> ColumnRows::slot_numbers(std::size_t slot, Selection rows) {
  TRY_ASSIGN(groups, locate_slot(slot, rows));
  TRY_ASSIGN(numbers, arena().allocate<double>(rows.size()));
  const auto set = [&](std::size_t position, double number) {
    numbers[position] = number;
    return true;
  };
  for (CellGroup& group : groups) TRY(values_.take_numbers(group, set));
  return numbers;
}

Result<Vector> ColumnRows::slot_values(std::size_t slot, Selection rows, Sampling sampling) {
  TRY_ASSIGN(groups, locate_slot(slot, rows));
  return values_.first_values(groups, rows.size(), arena(), sampling);
}

}  // namespace lignum::columns
