#pragma once

// Resolves the name of a field, as a query or a count writes it, to the slots of a shape, and
// finds its values in the stored text of each. This follows the rules of query::matches()
// (storage/query/matching.h), but never needs the rest of the record.

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/search/shape_classes.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record.h"
#include "storage/query/exec/row_block.h"

namespace lignum::columns {

// Returns a record as queries see it. `fields` receives its fields; the result is valid as long as
// `record` and `fields` are.
[[nodiscard]] ReadRecord as_read_record(const RecordView& record, std::vector<FieldView>& fields);

// The name of a field slot, as queries see it.
[[nodiscard]] std::string_view field_name_of(const Slot& slot);

// How values are found in a stored text.
enum class Reading : std::uint8_t {
  kText,     // the text itself
  kField,    // the same, and then its elements if it is a JSON array
  kString,   // the text with its escapes decoded
  kMessage,  // storage::message_member() of the text, or else the text
  kJson,     // what is at the path, if the text is a JSON object or array
  kLabel,    // the first member whose suffix (member_labels.h) is the path
  kNonNull,  // the text, unless it is null
  kPairs,    // the fields of a message (query::any_message_field()) whose name is the path
  // Only a filter examines this one. It has no values.
  kPosition,  // kPositionField, in which free text is found only if it is escaped twice
};

// True if every text has a value.
[[nodiscard]] constexpr bool always_has_value(Reading reading) {
  return reading <= Reading::kMessage;
}

// A text in the records of one shape that may have values of a name.
struct FieldSource {
  // Null for the whole of a message that was split into members.
  const Slot* slot = nullptr;
  Reading reading = Reading::kText;
  std::string_view path = {};

  // True if the text is in no column, and has to be rebuilt from its members.
  [[nodiscard]] bool is_split() const { return slot == nullptr || !slot->has_column(); }
  // Slot::object() of those members.
  [[nodiscard]] std::string_view object() const {
    return slot == nullptr ? std::string_view() : slot->name;
  }
};

// False if sources_of() does not depend on the slot.
[[nodiscard]] bool concerns(std::string_view name, const Slot& slot);
// Returns the sources in the order in which the matcher visits them. They point into `name` and the
// dictionary. `slots` has at least those of a shape that concern the name.
[[nodiscard]] std::vector<FieldSource> sources_of(std::string_view name, SlotList slots);
// Returns the source of the whole message. `slots` has at least those that concern _line.
[[nodiscard]] FieldSource message_source(SlotList slots);
// Returns how free text is searched in the slot, if its column has a whole field or message.
[[nodiscard]] std::optional<Reading> text_reading(const Slot& slot);

// Calls `accept` for the values in a stored text until it returns true, and returns whether it did.
bool any_value(const FieldSource& source, std::string_view stored,
               FunctionRef<bool(std::string_view value)> accept);

// The part of a message's template that is decoded to read a name.
struct FieldPiece {
  TemplatePiece piece;
  // True if the piece is the only value of the name, and false if it still has to be parsed.
  bool is_value = false;
};

// Returns a piece that has the same values of this name as the whole template, whatever the
// variables are. Usually that is a logfmt pair, a value in a known format, or nothing.
[[nodiscard]] FieldPiece piece_with_field(const Template& whole, std::string_view name,
                                          query::PairSelector find = nullptr);

}  // namespace lignum::columns
