#pragma once

// The only way in which the executor reads rows. See docs/design/0020-search.md.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

class StateReader;
class StateWriter;

// Where a row is in its stream.
struct RowPosition {
  WallTime append_time{};
  StreamId stream_id = {};
  ShardNumber shard = {};
  Offset offset = {};

  // The encoding in a state (state_codec.h).
  void write(StateWriter& out) const;
  [[nodiscard]] static RowPosition read(StateReader& in);
};

// Rows whose records have the same fields, and the same members in a JSON message. A rule that
// depends only on names is applied once to all of them.
struct RowLayout {
  struct Slot {
    enum class Kind : std::uint8_t {
      kField,      // an element of ReadRecord::fields
      kNullField,  // the same, with null_value
      kString,     // a member of the message; its text has no quotes, and is still escaped
      kLiteral,    // a member that is a number, true, false or null
      kComposite,  // a member that is an array, or an object that was not split
    };

    Kind kind = Kind::kField;
    // The name of a field, or the path of a member with dots between its parts.
    std::string_view name;
    // Identifies the slot for RowBlock::slot_text(), among those of its rows.
    std::size_t id = 0;
    // If true, the slot is a field that has a JSON object in every row. Its text may be costly.
    bool is_object = false;

    friend bool operator==(const Slot&, const Slot&) = default;
  };
  enum class Message : std::uint8_t {
    kText,     // not a JSON object
    kSplit,    // a valid JSON object, whose members are the slots after the fields
    kUnknown,  // only a parser can tell
  };

  Selection rows;
  // In the order of the record.
  std::span<const Slot> slots;
  Message message = Message::kUnknown;
  // False if `slots` is empty because only RowBlock::record() can tell.
  bool is_known = true;
  // False if no member has a dot in its own name, so that each dot of a path stands for nesting.
  // In a partial layout, it covers a slot only if all with the same first name are wanted.
  bool has_dotted_names = true;
  // The ReadRecord::origin of all rows.
  std::string_view origin = {};
};

// Returns the part of `text` that has all logfmt pairs for `name`, in another dialect than that of
// queries. Any '0' may stand for a text that has a digit, but no white space, quote, backslash or
// equals sign.
using PairSelector = std::string_view (*)(std::string_view text, std::string_view name);

// Up to a few thousand rows, possibly of several shards. Used by one thread at a time.
//
// A method decodes only what it needs for the selected `rows`, and its result has one element for
// each of them, in their order. Results are valid until arena() is reset, which happens before the
// next block. Methods fail with kCorrupt or an I/O error if stored data cannot be read, with the
// error of the arena, and with kCancelled (match_cancellation.h).
class RowBlock {
 public:
  virtual ~RowBlock() = default;

  // Operators may allocate their temporary vectors here too.
  [[nodiscard]] virtual Arena& arena() = 0;

  // Returns the rows for which matches() is true. Work is cached by the address of `node`, which
  // must therefore outlive the search.
  [[nodiscard]] virtual Result<Selection> filter(const Node& node, Selection rows) = 0;

  // Returns value_of() for each record, or the cell of each table row. _time and level, which
  // stages treat as attributes, are ordinary names here; see stage_text().
  [[nodiscard]] virtual Result<Vector> text(std::string_view field, Selection rows) = 0;
  // Returns number_in() of those values. By default, it converts each entry of text().
  [[nodiscard]] virtual Result<NumberVector> numbers(std::string_view field, Selection rows);
  // Like text(), but a row may have the value of another selected row with the same mask
  // (message_pattern.h), so that there are fewer entries.
  [[nodiscard]] virtual Result<Vector> pattern_samples(std::string_view field, Selection rows) {
    return text(field, rows);
  }
  // Returns cell_of() for each record. By default, it reads the slots.
  [[nodiscard]] virtual Result<Vector> cells(std::string_view name, Selection rows);
  // Returns ReadRecord::value. No row is absent.
  [[nodiscard]] virtual Result<Vector> messages(Selection rows) = 0;
  // Returns the sizes of those, in bytes.
  [[nodiscard]] virtual Result<std::span<const std::uint32_t>> message_sizes(Selection rows);

  // Returns the event times, and the nanoseconds after them.
  [[nodiscard]] virtual Result<std::span<const TimeMs>> times(Selection rows) = 0;
  [[nodiscard]] virtual Result<std::span<const std::uint32_t>> nanos(Selection rows) = 0;
  [[nodiscard]] virtual Result<std::span<const std::optional<Level>>> levels(Selection rows) = 0;
  // Returns the names of the streams.
  [[nodiscard]] virtual Result<Vector> streams(Selection rows) = 0;
  [[nodiscard]] virtual Result<std::span<const RowPosition>> positions(Selection rows) = 0;
  // Returns how many records each row stands for, or nothing if each is one record. Only a sink
  // that accepts counted rows (sink.h) receives weights.
  [[nodiscard]] virtual Result<std::span<const std::uint64_t>> weights(Selection /*rows*/) {
    return {};
  }

  // Divides the rows by their layout.
  [[nodiscard]] virtual Result<std::span<const RowLayout>> layouts(Selection rows) = 0;
  // Like layouts(), but may omit the slots that `is_wanted` rejects, and join the layouts that are
  // then equal. Hundreds of kinds of lines often agree in the few names that a query uses. Work is
  // cached by `key`, which must not be empty, so a search must always pass the same predicate with
  // it.
  using SlotPredicate = FunctionRef<bool(const RowLayout::Slot&)>;
  [[nodiscard]] virtual Result<std::span<const RowLayout>> partial_layouts(
      Selection rows, std::string_view /*key*/, SlotPredicate /*is_wanted*/) {
    return layouts(rows);
  }
  // Returns the stored text of the slot with this Slot::id. All `rows` must have the same layout.
  [[nodiscard]] virtual Result<Vector> slot_text(std::size_t slot, Selection rows) = 0;
  // Returns the number that each slot_text() spells with digits, a minus and a decimal point. An
  // element is 0 if only the text can tell, and the result may be empty instead of all 0.
  [[nodiscard]] virtual Result<std::span<const double>> slot_numbers(std::size_t /*slot*/,
                                                                     Selection /*rows*/) {
    return {};
  }
  // Like slot_text(), but may return a value's template instead, which has the same brackets,
  // braces and backslashes, and needs no variables to be decoded.
  [[nodiscard]] virtual Result<Vector> slot_outlines(std::size_t slot, Selection rows) {
    return slot_text(slot, rows);
  }
  // Like slot_text(), with the liberty of pattern_samples(). The masks are those of unescaped
  // values.
  [[nodiscard]] virtual Result<Vector> slot_samples(std::size_t slot, Selection rows) {
    return slot_text(slot, rows);
  }

  // Returns a whole record, with its stream and position. It is valid until the next call of any
  // method. This decodes every column, so it is the last resort.
  [[nodiscard]] virtual Result<ReadRecord> record(Row row) = 0;

  // Like messages(), but may return only the part that `find` selects. Its results are cached by
  // `name`, so a search must always pass the same function.
  [[nodiscard]] virtual Result<Vector> message_pairs(std::string_view /*name*/,
                                                     PairSelector /*find*/, Selection rows) {
    return messages(rows);
  }
  // Like filter() for a condition on _line, but rules rows out only where that needs no text. Rows
  // that would match without their color codes are returned too.
  [[nodiscard]] virtual Result<Selection> candidates(const Node& /*node*/, Selection rows) {
    return rows;
  }
  // Returns inclusive bounds for times(), if they are known without decoding anything.
  [[nodiscard]] virtual std::optional<std::pair<TimeMs, TimeMs>> time_bounds() const {
    return std::nullopt;
  }

 protected:
  using RecordFunction = CopyableFunction<std::optional<std::string>(const ReadRecord&)>;
  // Applies `get` to each record().
  [[nodiscard]] Result<Vector> values_in_records(Selection rows, const RecordFunction& get);
};

// Replaces each of the `values` of a name by its grouped_element() (matching.h), if it has one.
[[nodiscard]] Result<Vector> group_keys(Arena& arena, std::string_view name, const Vector& values);

// Like text() and numbers(), but with the names that a stage sees in a record: _time, _stream and
// level refer to its attributes. The number of _time is in milliseconds since 1970.
[[nodiscard]] Result<Vector> stage_text(RowBlock& block, std::string_view name, Selection rows);
[[nodiscard]] Result<NumberVector> stage_numbers(RowBlock& block, std::string_view name,
                                                 Selection rows);

}  // namespace lignum::query
