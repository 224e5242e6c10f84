#pragma once

// Resolves the name of a field, as a query or a count writes it, to the columns of a block. This
// follows the rules of query::matches() (storage/query/matching.h). Where a shape does not tell,
// the caller has to rebuild the record and apply these rules to it.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/dictionary.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record.h"

namespace lignum::columns {

// Returns a record as queries see it. `fields` receives its fields; the result is valid as long as
// `record` and `fields` are.
[[nodiscard]] ReadRecord as_read_record(const RecordView& record, std::vector<FieldView>& fields);

// The name of a field slot, as queries see it.
[[nodiscard]] std::string_view field_name_of(const Slot& slot);

// Where the records of one shape have the values of a name.
struct FieldSources {
  // The slots whose values are values of the name, in the order in which the matcher visits them.
  std::vector<std::uint16_t> slots;
  // The whole message is a value, and precedes them.
  bool message = false;
  // Logfmt pairs of the message may be values, and follow them.
  bool pairs = false;
  // Values may be inside JSON text that was not split, or may be whole objects.
  bool nested = false;
  // Nothing is known about the values.
  bool unresolved = false;

  // True if the first of `slots` has the first value.
  [[nodiscard]] bool starts_with_slot() const { return !slots.empty() && !message && !nested; }
  // True if all values, if there are any, are logfmt pairs.
  [[nodiscard]] bool only_pairs() const {
    return pairs && slots.empty() && !message && !nested && !unresolved;
  }
  // True if there is no value.
  [[nodiscard]] bool absent() const {
    return slots.empty() && !message && !pairs && !nested && !unresolved;
  }
};
[[nodiscard]] FieldSources sources_of(std::string_view name, const Shape& shape);

// Returns the text that a query compares for a stored value of a slot of this kind, or nothing if
// only the matcher can tell. The result points into `stored` or `buffer`.
[[nodiscard]] std::optional<std::string_view> compared_text(SlotKind kind, std::string_view stored,
                                                            std::string& buffer);

// The values of one name in one block. Reads only the chunks that have them. Methods fail as those
// of BlockReader. Not thread-safe.
class BlockField {
 public:
  // Limit for the combinations of column and slot kind. Shapes that need more are unresolved.
  static constexpr std::size_t kInputsMax = 8;

  // The block must outlive the result.
  [[nodiscard]] static Result<BlockField> open(BlockReader& block, std::string_view name);

  // `shape` is an index into BlockHeader::shapes.
  [[nodiscard]] const FieldSources& sources(std::size_t shape) const { return sources_[shape]; }

  // One stored value.
  struct Value {
    SlotKind kind = SlotKind::kField;
    std::size_t chunk = 0;
    std::size_t number = 0;
    // Set if its template has no variables. Less than listed_values(), and equal for two values
    // only if they have the same text and kind.
    std::optional<std::size_t> listed;
    // The text of its template.
    std::string_view fixed_text;
  };
  // Returns the row's value for FieldSources::slots[source].
  [[nodiscard]] Value value(std::size_t row, std::size_t source) const;
  // The first value of a row, as query::value_of() returns it.
  struct FirstValue {
    // False if only the rebuilt record can tell.
    bool is_known = false;
    std::optional<Value> value = std::nullopt;
  };
  [[nodiscard]] FirstValue first_value(std::size_t row);
  [[nodiscard]] std::size_t listed_values() const { return listed_values_; }
  // As compared_text(). The result is valid until the next call.
  [[nodiscard]] Result<std::optional<std::string_view>> text(const Value& value);

 private:
  // The values of one kind in one chunk.
  struct Input {
    std::size_t chunk = 0;
    SlotKind kind = SlotKind::kField;
    std::span<const Template> templates = {};
    std::span<const std::uint32_t> codes = {};
    // For each row, the number of the chunk's values in earlier rows.
    std::vector<std::uint32_t> first_values = {};
    std::size_t first_listed = 0;
  };
  // Locates one of FieldSources::slots.
  struct Position {
    std::size_t input = 0;
    // The number of earlier slots of the shape that have the same column.
    std::size_t earlier = 0;
  };

  BlockField(BlockReader& block, std::string_view name)
      : block_(&block), pair_start_(std::string(name) + '=') {}
  void add_shape(std::string_view name, const Shape& shape);
  [[nodiscard]] Result<void> load(Input& input);
  // False if the template of the row's message has no logfmt pair of the name. Requires
  // FieldSources::pairs.
  [[nodiscard]] bool may_have_pair(std::size_t row);

  BlockReader* block_;
  std::string pair_start_;
  std::span<const std::uint32_t> row_shapes_;
  // By shape.
  std::vector<FieldSources> sources_;
  // The position of the message follows those of the slots, if it may have pairs.
  std::vector<std::vector<Position>> positions_;
  std::vector<Input> inputs_;
  std::size_t listed_values_ = 0;
  // The results of may_have_pair(), by Input::first_listed plus the code.
  std::vector<std::optional<bool>> has_pair_;
  std::string stored_;
  std::string buffer_;
};

}  // namespace lignum::columns
