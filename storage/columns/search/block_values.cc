#include "storage/columns/search/block_values.h"

#include <algorithm>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/shape_classes.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/matching.h"

namespace lignum::columns {

using query::Arena;
using query::Selection;
using query::Vector;

namespace {

// Collects the entries of a vector.
class EntryList {
 public:
  explicit EntryList(Arena& arena, std::size_t expected = 60) : arena_(arena) {
    entries_.reserve(expected + 1);
    entries_.emplace_back();
  }

  // These return the code of the new entry. The first one keeps only the view.
  std::uint32_t add(std::string_view text) {
    entries_.push_back(text);
    return static_cast<std::uint32_t>(entries_.size() - 1);
  }
  Result<std::uint32_t> add_value(const ChunkReader& chunk, std::size_t value,
                                  const TemplatePiece& piece) {
    constexpr std::size_t kRoomBytesMax = std::size_t{32} << 10;
    if (const std::size_t needed = chunk.bytes_max(value, piece); needed > room_.size()) {
      const std::size_t bytes = needed + std::min(needed * (entries_.size() - 1), kRoomBytesMax);
      TRY(query::check_work(bytes));
      TRY_ASSIGN(room, arena_.allocate<char>(bytes));
      room_ = room;
    }
    const std::string_view text(room_.data(), chunk.write(value, piece, room_.data()));
    room_ = room_.subspan(text.size());
    return add(text);
  }
  // Returns Vector::kAbsent if the text has no value.
  Result<std::uint32_t> add_first_value(const FieldSource& source, std::string_view stored) {
    if (source.reading > Reading::kString)
      TRY(arena_.reserve(query::matching_bytes({.value = bytes_of(stored)})));
    Result<std::string_view> first;
    const bool found = any_value(source, stored, [&](std::string_view value) {
      const bool is_part = std::greater_equal()(value.data(), stored.data()) &&
                           std::less()(value.data(), stored.data() + stored.size());
      first = is_part ? value : arena_.copy(value);
      return true;
    });
    TRY_ASSIGN(value, std::move(first));
    return found ? add(value) : Vector::kAbsent;
  }

  Result<Vector> finish(std::span<const std::uint32_t> codes) {
    // A parser that was cancelled has found nothing, which must not pass for an absent value.
    TRY(query::check_work(codes.size()));
    TRY_ASSIGN(entries, query::copy_to(arena_, entries_));
    return Vector{.codes = codes, .entries = entries};
  }

 private:
  Arena& arena_;
  std::vector<std::string_view> entries_;
  std::span<char> room_;
};

// One of `count` alternatives.
struct Choice {
  std::uint64_t number = 0;
  std::uint64_t count = 1;
};

// A mask (message_pattern.h) hides every word with a digit. What remains of a variable is the
// punctuation of a clock, and whether it begins with a digit, which makes "Dec" before it a date.
Choice mask_of(const ChunkReader::Variable& variable, std::string_view before) {
  const auto& [list, entry] = variable;
  if (list.kind() == VariableKind::kVerbatim) return {.number = entry, .count = list.entry_count()};
  if (list.kind() == VariableKind::kClock)
    return {.number = list.format_of(entry), .count = list.formats().size()};
  if (is_numeric(list.kind()) || !before.ends_with(' ')) return {};
  return {.number = list.starts_with_digit(entry) ? 1U : 0U, .count = 2};
}

// Returns a number that two values of one template share only if they can share an entry. Returns
// nothing if repetitions are too unlikely to repay a lookup.
std::optional<std::uint64_t> variant_of(const ChunkReader& chunk, std::size_t value,
                                        const TemplatePiece& piece, Sampling sampling) {
  // An escape in a JSON string or a color may consume the digits of a variable.
  const bool by_mask =
      sampling == Sampling::kByMask && !piece.text.contains('\\') && !piece.text.contains('\x1b');
  const std::uint64_t count_max = by_mask ? std::uint64_t{1} << 32U : chunk.size();
  Choice all;
  for (std::size_t i = 0; i < piece.variables.size(); ++i) {
    const ChunkReader::Variable variable = chunk.variable(value, piece, i);
    Choice choice{.number = variable.entry, .count = variable.list.entry_count()};
    if (by_mask) {
      choice = mask_of(variable, piece.text.substr(0, piece.variables[i].position - piece.begin));
    } else if (choice.count == variable.list.size()) {
      return std::nullopt;
    }
    all = {.number = all.number * choice.count + choice.number, .count = all.count * choice.count};
    if (all.count > count_max) return std::nullopt;
  }
  return all.number;
}

// Returns the code that all cells have, if they are not just a few of their chunk.
std::optional<std::uint32_t> only_template(const CellGroup& group,
                                           std::span<const std::uint32_t> codes) {
  constexpr std::size_t kFewDivisor = 64;
  if (group.cells.size() <= codes.size() / kFewDivisor) return std::nullopt;
  const std::uint32_t first = codes[group.cells[0].value];
  const auto is_same = [&](StoredCell cell) { return codes[cell.value] == first; };
  return std::ranges::all_of(group.cells, is_same) ? std::optional(first) : std::nullopt;
}

// Values that differ in only one variable are numbered by its list, so they need no hash table.
Result<Vector> values_by_variable(const CellGroup& group, const TemplatePiece& piece,
                                  std::span<std::uint32_t> codes, Arena& arena) {
  ChunkReader& chunk = *group.chunk;
  TRY(chunk.prepare(piece));
  std::vector<std::uint32_t> known(
      chunk.variable(group.cells[0].value, piece, 0).list.entry_count());
  EntryList entries(arena, std::min(known.size(), codes.size()));
  for (std::size_t i = 0; i < codes.size(); ++i) {
    std::uint32_t& code = known[chunk.variable(group.cells[i].value, piece, 0).entry];
    if (code == Vector::kAbsent) {
      TRY_ASSIGN(added, entries.add_value(chunk, group.cells[i].value, piece));
      code = added;
    }
    codes[i] = code;
  }
  return entries.finish(codes);
}

// Returns 1 or -1 if the piece's value is one numeric variable with that sign, and otherwise 0.
int sign_of_number(const FieldSource& source, const TemplatePiece& piece) {
  std::string_view text = piece.text;
  if (source.reading == Reading::kPairs) {
    if (!text.starts_with(source.path) || !text.substr(source.path.size()).starts_with('='))
      return 0;
    text.remove_prefix(source.path.size() + 1);
  }
  const bool negative = text.starts_with('-');
  if (negative) text.remove_prefix(1);
  if (text.size() != 1 || piece.variables.size() != 1 || !is_placeholder(text[0]) ||
      !is_numeric(static_cast<VariableKind>(text[0])))
    return 0;
  return negative ? -1 : 1;
}

}  // namespace

// ---------------------------------------------------------------- blocks and memory

BlockValues::BlockValues(const ColumnReader& reader, MemoryCheck memory)
    : reader_(reader),
      memory_(std::move(memory)),
      arena_([this](std::size_t bytes) { return account(arena_bytes_, bytes); }),
      scratch_([this](std::size_t bytes) { return account(scratch_bytes_, bytes); }) {}

Result<void> BlockValues::account(std::size_t& part, std::size_t bytes) {
  const std::size_t total = metadata_bytes_ + block_bytes_ + cell_bytes_ + arena_bytes_ +
                            scratch_bytes_ + filter_bytes_ + class_bytes_ + pair_bytes_ - part +
                            bytes;
  if (total > kBlockMemoryBytesMax) {
    return fail(Errc::kTooLarge, "column file: the search of a block needs too much memory");
  }
  if (memory_ && total > granted_bytes_) {
    TRY(memory_(total + total / 4));
    granted_bytes_ = total + total / 4;
  }
  part = bytes;
  return {};
}

Result<void> BlockValues::set_filter_bytes(std::size_t bytes) {
  return account(filter_bytes_, bytes);
}

Result<const Dictionary*> BlockValues::load_dictionary() {
  if (dictionary_ != nullptr) return dictionary_;
  if (reader_.head().splitter_version != kSplitterVersion) {
    return fail(Errc::kUnsupported, "column file: its records were split by other rules");
  }
  TRY_ASSIGN(dictionary, reader_.dictionary());
  metadata_bytes_ = reader_.memory_bytes();
  return dictionary_ = dictionary;
}

Result<void> BlockValues::open(std::uint32_t number) {
  if (block_ && block_number_ == number) return {};
  stats_ = stats();
  block_.reset();
  levels_.clear();
  cell_bytes_ = 0;
  TRY(load_dictionary());
  TRY_ASSIGN(opened, reader_.open_block(number));
  opened->budget().set_check([this](std::size_t bytes) { return account(block_bytes_, bytes); });
  // For the selections of the filter.
  TRY(opened->budget().reserve(4 * opened->header().rows() * sizeof(query::Row)));
  block_ = std::move(opened);
  block_number_ = number;
  ++stats_.blocks_opened;
  value_starts_.assign(block_->header().chunks.size(), std::nullopt);
  return {};
}

std::span<const std::optional<Level>> BlockValues::shape_levels() {
  if (!levels_.empty()) return levels_;
  levels_.resize(block_->header().shapes.size());
  for (std::size_t i = 0; i < levels_.size(); ++i) levels_[i] = block_->shape(i).level;
  return levels_;
}

SearchStats BlockValues::stats() const {
  SearchStats stats = stats_;
  if (!block_) return stats;
  stats.decompressed_bytes += block_->decompressed_bytes();
  stats.decoded_bytes += block_->decoded_bytes();
  return stats;
}

Result<ReadRecord> BlockValues::record(query::Row row) {
  TRY(block_->prefetch());
  TRY_ASSIGN(rebuilt, block_->record(row));
  ++stats_.records_rebuilt;
  const ReadRecord record = as_read_record(*rebuilt, record_fields_);
  TRY(query::check_work(record.value.size() + record.fields.size()));
  return record;
}

// ---------------------------------------------------------------- locating

Result<BlockValues::KnownClasses*> BlockValues::find_classes(const SlotFilter& filter) {
  // A query may have thousands of names, and a file thousands of shapes.
  constexpr std::size_t kClassBytesMax = std::size_t{8} << 20;
  std::pair key(filter.purpose, std::string(filter.name));
  if (const auto known = classes_.find(key); known != classes_.end()) return &known->second;
  if (class_bytes_ > kClassBytesMax) {
    classes_.clear();
    class_bytes_ = 0;
  }
  KnownClasses added{.of_file = ShapeClasses(*dictionary_, filter.is_wanted)};
  // A filter that was cancelled has selected arbitrary slots.
  TRY(query::check_work(dictionary_->slots.size() * sizeof(Slot)));
  return &classes_.emplace(std::move(key), std::move(added)).first->second;
}

Result<void> BlockValues::charge(KnownClasses& known, std::size_t shapes) {
  const std::size_t bytes = known.of_file.memory_bytes() + shapes * sizeof(SlotList);
  if (bytes > known.bytes) {
    TRY(account(class_bytes_, class_bytes_ + bytes - known.bytes));
    known.bytes = bytes;
  }
  return query::check_work(shapes * sizeof(Shape));
}

Result<const BlockClasses*> BlockValues::classify(const SlotFilter& filter) {
  TRY_ASSIGN(known, find_classes(filter));
  if (known->opened == stats_.blocks_opened) return &known->of_block;
  known->of_block = known->of_file.classify(block_->header().shapes);
  for (const SlotList slots : known->of_block.slots) {
    for (const Slot& slot : slots) {
      if (slot.has_column() && block_->find_chunk(slot.column) == nullptr)
        return corrupt("shape of a block");
    }
  }
  TRY(charge(*known, block_->header().shapes.size()));
  known->opened = stats_.blocks_opened;
  return &known->of_block;
}

Result<BlockClasses> BlockValues::classify_by_field(std::string_view name,
                                                    std::span<const std::uint32_t> shapes) {
  TRY_ASSIGN(known, find_classes({.purpose = SlotFilter::Purpose::kField,
                                  .name = name,
                                  .is_wanted = std::bind_front(concerns, name)}));
  BlockClasses classes = known->of_file.classify(shapes);
  TRY(charge(*known, shapes.size()));
  return classes;
}

Result<std::span<const std::uint32_t>> BlockValues::value_starts(ChunkReader& chunk,
                                                                 const BlockClasses& classes) {
  auto& known = value_starts_[static_cast<std::size_t>(&chunk - block_->chunks().data())];
  if (known) return *known;
  const auto is_in_chunk = [&chunk](const Slot& slot) {
    return slot.is_in(chunk.location().column);
  };
  std::vector<std::uint32_t> by_class(classes.slots.size());
  for (std::size_t i = 0; i < by_class.size(); ++i) {
    TRY(query::check_work(classes.slots[i].size()));
    by_class[i] = static_cast<std::uint32_t>(std::ranges::count_if(classes.slots[i], is_in_chunk));
  }
  // A field that every record has is found without reading the shapes of the rows.
  if (std::ranges::count(by_class, 1) == std::ssize(by_class)) {
    chunk.set_size(block_->header().rows());
    return known.emplace();
  }
  TRY_ASSIGN(shapes, block_->row_shapes());
  TRY(query::check_work(shapes.size_bytes()));
  TRY(block_->budget().reserve(shapes.size_bytes()));
  std::vector<std::uint32_t>& starts = known.emplace(shapes.size());
  std::size_t values = 0;
  for (std::size_t row = 0; row < shapes.size(); ++row) {
    starts[row] = static_cast<std::uint32_t>(values);
    values += by_class[classes.by_shape[shapes[row]]];
  }
  chunk.set_size(values);
  return starts;
}

// Where the cells of one source of one class go.
struct BlockValues::CellTarget {
  std::size_t group = 0;
  // As value_starts().
  std::span<const std::uint32_t> starts = {};
  // As in Slot.
  std::uint32_t earlier = 0;

  [[nodiscard]] std::uint32_t value_of(query::Row row) const {
    return starts.empty() ? row : starts[row] + earlier;
  }
};

Result<BlockValues::CellTarget> BlockValues::target_of(const FieldSource& source,
                                                       const BlockClasses& classes,
                                                       std::vector<CellGroup>& groups) {
  ChunkReader* const chunk = source.is_split() ? nullptr : block_->find_chunk(source.slot->column);
  const auto fits = [&](const CellGroup& group) {
    return group.chunk == chunk && group.source.reading == source.reading &&
           group.source.path == source.path &&
           (chunk != nullptr || group.source.object() == source.object());
  };
  TRY(query::check_work(groups.size()));
  const auto group = static_cast<std::size_t>(std::ranges::find_if(groups, fits) - groups.begin());
  if (group == groups.size()) groups.push_back({.source = source, .chunk = chunk});
  if (chunk == nullptr) return CellTarget{.group = group};
  TRY_ASSIGN(starts, value_starts(*chunk, classes));
  return CellTarget{.group = group, .starts = starts, .earlier = source.slot->earlier};
}

Result<void> BlockValues::admit_cells(std::size_t cells, std::size_t rows) {
  // The memory for a row's terms, its entry and its place in a hash table.
  constexpr std::size_t kRowBytes = 64;
  TRY(query::check_work(rows + cells));
  if (cells == 0) return {};
  return account(cell_bytes_, std::max(cell_bytes_, cells * sizeof(StoredCell) + rows * kRowBytes));
}

Result<std::vector<CellGroup>> BlockValues::locate(Selection rows, const SlotFilter& filter,
                                                   AddSources add_sources) {
  if (rows.empty()) return {};
  TRY_ASSIGN(classes, classify(filter));
  return locate(rows, *classes, add_sources);
}

Result<std::vector<CellGroup>> BlockValues::locate(Selection rows, const BlockClasses& classes,
                                                   AddSources add_sources) {
  std::vector<CellGroup> groups;
  std::vector<CellTarget> targets;
  std::vector<std::uint32_t> first_targets = {0};
  std::vector<FieldSource> sources;
  bool has_one_each = true;
  for (const SlotList slots : classes.slots) {
    sources.clear();
    add_sources(slots, sources);
    has_one_each = has_one_each && sources.size() == 1;
    for (const FieldSource& source : sources) {
      TRY_ASSIGN(target, target_of(source, classes, groups));
      has_one_each = has_one_each && target.group == 0 && target.starts.empty();
      targets.push_back(target);
    }
    first_targets.push_back(static_cast<std::uint32_t>(targets.size()));
  }
  if (groups.empty() || rows.empty()) return {};
  if (!has_one_each) {
    TRY(add_cells(rows, classes, targets, first_targets, groups));
    std::erase_if(groups, [](const CellGroup& group) { return group.cells.empty(); });
    return groups;
  }
  TRY(admit_cells(rows.size(), rows.size()));
  groups[0].cells.resize(rows.size());
  std::ranges::transform(rows, groups[0].cells.begin(), [position = 0U](query::Row row) mutable {
    return StoredCell{.position = position++, .value = row};
  });
  return groups;
}

Result<void> BlockValues::add_cells(Selection rows, const BlockClasses& classes,
                                    std::span<const CellTarget> targets,
                                    std::span<const std::uint32_t> first_targets,
                                    std::vector<CellGroup>& groups) {
  TRY_ASSIGN(shapes, block_->row_shapes());
  std::vector<std::uint32_t> uses(classes.slots.size());
  for (const query::Row row : rows) ++uses[classes.by_shape[shapes[row]]];
  std::vector<std::size_t> sizes(groups.size());
  for (std::size_t number = 0; number < uses.size(); ++number) {
    for (std::size_t i = first_targets[number]; i < first_targets[number + 1]; ++i)
      sizes[targets[i].group] += uses[number];
  }
  TRY(admit_cells(std::accumulate(sizes.begin(), sizes.end(), std::size_t{0}), rows.size()));
  std::vector<StoredCell*> next(groups.size());
  for (std::size_t i = 0; i < groups.size(); ++i) {
    groups[i].cells.resize(sizes[i]);
    next[i] = groups[i].cells.data();
  }
  for (std::uint32_t position = 0; position < rows.size(); ++position) {
    const query::Row row = rows[position];
    const std::uint32_t number = classes.by_shape[shapes[row]];
    for (std::size_t i = first_targets[number], end = first_targets[number + 1]; i < end; ++i)
      *next[targets[i].group]++ = {.position = position, .value = targets[i].value_of(row)};
  }
  return {};
}

Result<std::vector<CellGroup>> BlockValues::locate_field(Selection rows, std::string_view name,
                                                         AddSources add_sources) {
  return locate(rows,
                {.purpose = SlotFilter::Purpose::kField,
                 .name = name,
                 .is_wanted = std::bind_front(concerns, name)},
                add_sources);
}

Result<const BlockClasses*> BlockValues::classify_by_column(std::uint16_t column) {
  // The slots of a layout are read one after another, and its few classes serve for all of them.
  // Classes that have one slot of a column have all its slots.
  constexpr std::size_t kSharedClassesMax = 32;
  for (const auto& [key, known] : classes_) {
    if (key.first == SlotFilter::Purpose::kLayout && known.opened == stats_.blocks_opened &&
        known.of_block.slots.size() <= kSharedClassesMax && known.of_file.has_column(column))
      return &known.of_block;
  }
  const auto is_wanted = [column](const Slot& slot) { return slot.is_in(column); };
  return classify({.purpose = SlotFilter::Purpose::kColumn,
                   .name = std::to_string(column),
                   .is_wanted = is_wanted});
}

Result<std::vector<CellGroup>> BlockValues::locate_column(
    Selection rows, std::uint16_t column,
    FunctionRef<std::optional<Reading>(const Slot&)> reading_of) {
  const auto add_sources = [&](SlotList slots, std::vector<FieldSource>& out) {
    for (const Slot& slot : slots) {
      if (const auto reading = slot.is_in(column) ? reading_of(slot) : std::nullopt)
        out.push_back({.slot = &slot, .reading = *reading});
    }
  };
  TRY_ASSIGN(classes, classify_by_column(column));
  return locate(rows, *classes, add_sources);
}

Result<std::vector<CellGroup>> BlockValues::locate_object(Selection rows, std::string_view name) {
  const auto is_wanted = [name](const Slot& slot) {
    return name.empty() ? is_whole_message(slot.kind)
                        : slot.kind == SlotKind::kSplitField && slot.name == name;
  };
  const auto add_sources = [name](SlotList slots, std::vector<FieldSource>& out) {
    if (name.empty() && message_source(slots).is_split()) out.emplace_back();
    if (!name.empty() && !slots.empty()) out.push_back({.slot = &slots.front().get()});
  };
  return locate(rows,
                {.purpose = SlotFilter::Purpose::kObject, .name = name, .is_wanted = is_wanted},
                add_sources);
}

// ---------------------------------------------------------------- decoding

// The part of each template of a chunk that a source reads.
class BlockValues::Pieces {
 public:
  // `pairs` is empty unless the source reads the fields of a message.
  Pieces(const CellGroup& group, std::span<std::optional<FieldPiece>> pairs)
      : templates_(group.chunk->column().templates),
        name_(group.source.path),
        find_(group.find_pairs),
        pairs_(pairs) {}

  TemplatePiece operator[](std::uint32_t code) {
    return pairs_.empty() ? TemplatePiece::of(templates_[code]) : lookup(code).piece;
  }
  bool is_value(std::uint32_t code) { return !pairs_.empty() && lookup(code).is_value; }

 private:
  const FieldPiece& lookup(std::uint32_t code) {
    std::optional<FieldPiece>& known = pairs_[code];
    return known ? *known : known.emplace(piece_with_field(templates_[code], name_, find_));
  }

  std::span<const Template> templates_;
  std::string_view name_;
  query::PairSelector find_;
  std::span<std::optional<FieldPiece>> pairs_;
};

Result<BlockValues::Pieces> BlockValues::pieces_of(const CellGroup& group) {
  const Reading reading = group.source.reading;
  const bool has_selector = group.find_pairs != nullptr;
  if (reading != Reading::kPairs && !has_selector) return Pieces(group, {});
  constexpr std::size_t kPairBytesMax = std::size_t{4} << 20;
  std::tuple key(std::string(group.source.path), group.chunk->location().column, has_selector);
  if (pair_bytes_ > kPairBytesMax && !pairs_.contains(key)) {
    pairs_.clear();
    pair_bytes_ = 0;
  }
  auto& pairs = pairs_[std::move(key)];
  const std::size_t templates = group.chunk->column().templates.size();
  TRY(account(pair_bytes_, pair_bytes_ + (templates - pairs.size()) * sizeof pairs.front()));
  pairs.resize(templates);
  return Pieces(group, pairs);
}

Result<Vector> BlockValues::split_texts(const CellGroup& group, Arena& arena) {
  TRY_ASSIGN(codes, arena.allocate<std::uint32_t>(group.cells.size()));
  EntryList entries(arena);
  for (std::size_t i = 0; i < codes.size(); ++i) {
    TRY_ASSIGN(text, block_->object_text(group.cells[i].value, group.source.object()));
    TRY(query::check_work(text.size()));
    TRY_ASSIGN(copy, arena.copy(text));
    codes[i] = entries.add(copy);
  }
  return entries.finish(codes);
}

Result<void> BlockValues::each_partial_text(
    const CellGroup& group, std::span<const std::uint16_t> columns,
    FunctionRef<Result<void>(StoredCell, std::string_view)> visit) {
  // By column, as value_starts().
  std::vector<std::optional<std::span<const std::uint32_t>>> starts(dictionary_->columns.size());
  for (const std::uint16_t column : columns) {
    TRY_ASSIGN(classes, classify_by_column(column));
    TRY_ASSIGN(of_column, value_starts(*block_->find_chunk(column), *classes));
    starts[column] = of_column;
  }
  for (const StoredCell cell : group.cells) {
    const auto value_of = [&](const Slot& slot) {
      return starts[slot.column].transform(
          [&](std::span<const std::uint32_t> known) -> std::size_t {
            return CellTarget{.starts = known, .earlier = slot.earlier}.value_of(cell.value);
          });
    };
    TRY_ASSIGN(text, block_->partial_text(cell.value, group.source.object(), value_of));
    TRY(visit(cell, text));
  }
  return {};
}

Result<Vector> BlockValues::stored(const CellGroup& group, Arena& arena, Sampling sampling) {
  if (group.chunk == nullptr) return split_texts(group, arena);
  ChunkReader& chunk = *group.chunk;
  TRY_ASSIGN(templates, chunk.load_codes());
  TRY_ASSIGN(pieces, pieces_of(group));
  TRY_ASSIGN(codes, arena.allocate<std::uint32_t>(group.cells.size()));
  if (const auto code = only_template(group, templates); code && sampling == Sampling::kNone) {
    const TemplatePiece piece = pieces[*code];
    if (piece.variables.size() == 1) return values_by_variable(group, piece, codes, arena);
  }
  EntryList entries(arena);
  // The entries so far: of templates without variables, and by template and variant_of().
  std::vector<std::uint32_t> listed(chunk.column().templates.size());
  boost::unordered_flat_map<std::uint64_t, std::uint32_t> variants;
  for (std::size_t i = 0; i < codes.size(); ++i) {
    const std::uint32_t value = group.cells[i].value;
    const std::uint32_t code = templates[value];
    codes[i] = listed[code];
    if (codes[i] != Vector::kAbsent) continue;
    const TemplatePiece piece = pieces[code];
    if (piece.variables.empty() || (sampling == Sampling::kTemplate && code != kVerbatimCode)) {
      codes[i] = listed[code] = entries.add(piece.text);
      continue;
    }
    TRY(chunk.prepare(piece));
    const std::optional<std::uint64_t> variant = variant_of(chunk, value, piece, sampling);
    std::uint32_t& entry = variant ? variants[*variant << 32U | code] : codes[i];
    if (entry == Vector::kAbsent) {
      TRY_ASSIGN(added, entries.add_value(chunk, value, piece));
      entry = added;
    }
    codes[i] = entry;
  }
  return entries.finish(codes);
}

Result<std::vector<bool>> BlockValues::value_entries(const CellGroup& group, const Vector& texts) {
  std::vector<bool> is_value(texts.entries.size());
  if (group.source.reading != Reading::kPairs) return is_value;
  TRY_ASSIGN(templates, group.chunk->load_codes());
  TRY_ASSIGN(pieces, pieces_of(group));
  // stored() numbers the entries in the order of their first cells, and never shares one between
  // templates.
  for (std::size_t i = 0, entry = 1; entry < is_value.size(); ++i) {
    if (texts.codes[i] == entry)
      is_value[entry++] = pieces.is_value(templates[group.cells[i].value]);
  }
  return is_value;
}

Result<void> BlockValues::take_numbers(CellGroup& group,
                                       FunctionRef<bool(std::uint32_t, double)> accept) {
  constexpr unsigned kDecimalKinds =
      kind_bit(VariableKind::kInteger) | kind_bit(VariableKind::kDotted);
  const Reading reading = group.source.reading;
  if (group.chunk == nullptr || (group.chunk->location().variable_kinds & kDecimalKinds) == 0 ||
      !(always_has_value(reading) || reading == Reading::kNonNull || reading == Reading::kPairs)) {
    return {};
  }
  ChunkReader& chunk = *group.chunk;
  TRY_ASSIGN(templates, chunk.load_codes());
  TRY_ASSIGN(pieces, pieces_of(group));
  // A column of numbers has few templates, so these rarely change.
  std::uint32_t code = kVerbatimCode;
  TemplatePiece piece;
  int sign = 0;
  std::size_t kept = 0;
  for (const StoredCell cell : group.cells) {
    if (templates[cell.value] != code) {
      code = templates[cell.value];
      piece = pieces[code];
      sign = sign_of_number(pieces.is_value(code) ? FieldSource() : group.source, piece);
      if (sign != 0) TRY(chunk.prepare(piece));
    }
    if (sign != 0) {
      const auto [list, entry] = chunk.variable(cell.value, piece, 0);
      const double size = list.number(entry).value_or(-1);
      // Adding zero turns -0 into 0, as in query::number_in().
      if (size >= 0 && accept(cell.position, sign * size + 0.0)) continue;
    }
    group.cells[kept++] = cell;
  }
  group.cells.resize(kept);
  return {};
}

Result<Vector> BlockValues::first_values(std::span<const CellGroup> groups, std::size_t rows,
                                         Arena& arena, Sampling sampling) {
  if (groups.size() == 1 && groups[0].cells.size() == rows &&
      groups[0].source.reading <= Reading::kField) {
    return stored(groups[0], arena, sampling);
  }
  TRY_ASSIGN(codes, arena.allocate<std::uint32_t>(rows));
  EntryList entries(arena);
  for (const CellGroup& group : groups) {
    if (group.cells.empty()) continue;
    // What a parser finds in a text may depend on its variables.
    const bool is_parsed = group.source.reading > Reading::kString;
    TRY_ASSIGN(texts, stored(group, arena, is_parsed ? Sampling::kNone : sampling));
    TRY_ASSIGN(is_value, value_entries(group, texts));
    std::vector<std::uint32_t> by_text(texts.entries.size());
    for (std::size_t i = 1; i < by_text.size(); ++i) {
      TRY_ASSIGN(code, entries.add_first_value(is_value[i] ? FieldSource() : group.source,
                                               texts.entries[i]));
      by_text[i] = code;
    }
    for (std::size_t i = 0; i < group.cells.size(); ++i)
      codes[group.cells[i].position] = by_text[texts.codes[i]];
  }
  return entries.finish(codes);
}

Result<Vector> BlockValues::text(std::string_view name, Selection rows, Arena& arena,
                                 Sampling sampling) {
  std::size_t round = 0;
  bool has_more = false;
  const auto add_source = [&](SlotList slots, std::vector<FieldSource>& out) {
    const std::vector<FieldSource> all = sources_of(name, slots);
    if (round >= all.size()) return;
    out.push_back(all[round]);
    has_more = has_more || (round + 1 < all.size() && !always_has_value(all[round].reading));
  };
  const auto read = [&](Selection some) -> Result<Vector> {
    TRY_ASSIGN(groups, locate_field(some, name, add_source));
    return first_values(groups, some.size(), arena, sampling);
  };
  // Nearly always the first source has the value, or is the only one. Each further round asks the
  // next source of the rows that still have none.
  TRY_ASSIGN(first, read(rows));
  if (!has_more) return first;
  query::VectorUnion all(rows);
  all.insert(rows, first);
  for (round = 1; std::exchange(has_more, false); ++round) TRY(all.add(all.absent(), read));
  return all.finish(arena);
}

}  // namespace lignum::columns
