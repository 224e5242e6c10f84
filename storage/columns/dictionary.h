#pragma once

// The dictionary of a column file: the shapes and templates that all its blocks share.
//
// A record is stored as a shape and values. The shape lists the record's slots: its key, its
// headers, and its message or the members of its JSON message. Each slot's value goes to a column.
// There it is stored as the code of a template (value_splitter.h), and its variables go to the
// variable lists that the template names.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/json_splitter.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"

namespace lignum::columns {

// Limits of the format. They bound the memory of a decoded dictionary.
inline constexpr std::size_t kColumnsMax = 2000;
inline constexpr std::size_t kColumnListsMax = 1024;
inline constexpr std::size_t kShapeSlotsMax = 1 + kRecordHeadersMax + kJsonMembersMax;
// Limit for Dictionary::memory_bytes().
inline constexpr std::size_t kDictionaryBytesMax = std::size_t{16} << 20;

// The part of a record that a slot holds. The numbers are stored on disk.
enum class SlotKind : std::uint8_t {
  kKey = 0,
  // Headers.
  kField = 1,
  kNullField = 2,  // a field without a value; its column has an empty one
  kNanos = 3,      // not a field: the nanoseconds of the event time, or a decoded origin
  kLevel = 4,      // the record's level. Its value is Slot::text, and it has no column
  // The whole message.
  kMessage = 5,
  kNullMessage = 6,
  kUnsplitJson = 7,  // starts with '{', so a query may find members in it
  // The members of a JSON message, by JsonMember::Type.
  kString = 8,
  kLiteral = 9,
  kComposite = 10,
};
inline constexpr SlotKind kSlotKindLast = SlotKind::kComposite;

[[nodiscard]] constexpr bool is_header(SlotKind kind) {
  return kind >= SlotKind::kField && kind <= SlotKind::kLevel;
}
[[nodiscard]] constexpr bool is_field(SlotKind kind) {
  return kind == SlotKind::kField || kind == SlotKind::kNullField;
}
// True for the whole message and for its members.
[[nodiscard]] constexpr bool is_in_message(SlotKind kind) { return kind >= SlotKind::kMessage; }
[[nodiscard]] constexpr bool is_member(SlotKind kind) { return kind >= SlotKind::kString; }

struct Slot {
  SlotKind kind = SlotKind::kMessage;
  std::uint16_t column = 0;
  // The key of a header, or the path of a member.
  std::string name = {};
  // For a member, the text between the previous value and this one. For kLevel, the value.
  std::string text = {};

  [[nodiscard]] bool has_column() const { return kind != SlotKind::kLevel; }
  friend bool operator==(const Slot&, const Slot&) = default;
};

struct Shape {
  // The key, if any, the headers, and then the message or its members.
  std::vector<Slot> slots;
  // The text of a JSON message after its last value.
  std::string suffix;

  [[nodiscard]] std::optional<Level> level() const;
  // The total length of the names and texts.
  [[nodiscard]] std::size_t text_bytes() const;
  [[nodiscard]] std::size_t memory_bytes() const;
  friend bool operator==(const Shape&, const Shape&) = default;
};

struct Template {
  struct Variable {
    // The position of its placeholder in `text`.
    std::uint16_t position = 0;
    // An index into Column::lists.
    std::uint16_t list = 0;
    friend bool operator==(const Variable&, const Variable&) = default;
  };
  std::string text;
  // Empty if the template is a whole value.
  std::vector<Variable> variables;

  [[nodiscard]] std::size_t memory_bytes() const {
    return sizeof(Template) + text.size() + variables.size() * sizeof(Variable);
  }
  friend bool operator==(const Template&, const Template&) = default;
};

// The code of the template that consists of one kVerbatim variable. Every column has it.
inline constexpr std::uint32_t kVerbatimCode = 0;

struct Column {
  // By code.
  std::vector<Template> templates = {
      {.text = {static_cast<char>(VariableKind::kVerbatim)}, .variables = {{}}}};
  // The kind of each variable list.
  std::vector<VariableKind> lists = {VariableKind::kVerbatim};
  friend bool operator==(const Column&, const Column&) = default;
};

struct Dictionary {
  std::vector<Shape> shapes;
  std::vector<Column> columns;

  // The size of the shapes and templates in memory, without the overhead of the allocator.
  [[nodiscard]] std::size_t memory_bytes() const;
  friend bool operator==(const Dictionary&, const Dictionary&) = default;
};

[[nodiscard]] PartEncoder encode_dictionary(const Dictionary& dictionary);
// Fails with kCorrupt if a limit is exceeded, or if a column or list is referred to but missing.
[[nodiscard]] Result<Dictionary> decode_dictionary(Bytes bytes);

}  // namespace lignum::columns
