#pragma once

// The dictionary of a column file: the shapes and templates that all its blocks share.
//
// A record is stored as a shape and values. The shape lists the record's slots: its key, its
// headers, and its message. A field or a message that is a JSON object is split into a slot for
// each member. Each slot's value goes to a column. There it is stored as the code of a template
// (value_splitter.h), and its variables go to the variable lists that the template names.
//
// Optional members multiply the shapes, but not the slots, so the shapes share their slots.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/file_head.h"
#include "storage/columns/json_splitter.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/string_table.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"

namespace lignum::columns {

// Limits of the format. They bound the memory of a decoded dictionary.
inline constexpr std::size_t kColumnsMax = 2000;
inline constexpr std::size_t kColumnListsMax = 1024;
// The fields of a record together have at most as many members as its message.
inline constexpr std::size_t kShapeSlotsMax = 1 + kRecordHeadersMax + 2 * kJsonMembersMax;
// Limit for the total of shape_bytes(), Slot::memory_bytes() and Template::memory_bytes().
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
  // Since version 2: the members of a field, in the same order, and then the field itself.
  kNestedString = 11,
  kNestedLiteral = 12,
  kNestedComposite = 13,
  kSplitField = 14,  // Slot::text follows its last value, and it has no column
};

[[nodiscard]] constexpr bool is_header(SlotKind kind) {
  return (kind >= SlotKind::kField && kind <= SlotKind::kLevel) || kind == SlotKind::kSplitField;
}
[[nodiscard]] constexpr bool is_field(SlotKind kind) {
  return kind == SlotKind::kField || kind == SlotKind::kNullField || kind == SlotKind::kSplitField;
}
// True for the whole message and for its members.
[[nodiscard]] constexpr bool is_in_message(SlotKind kind) {
  return kind >= SlotKind::kMessage && kind <= SlotKind::kComposite;
}
[[nodiscard]] constexpr bool is_whole_message(SlotKind kind) {
  return kind >= SlotKind::kMessage && kind <= SlotKind::kUnsplitJson;
}
// These are true for a member of the message, and for a member of a field.
[[nodiscard]] constexpr bool is_member(SlotKind kind) {
  return kind >= SlotKind::kString && kind <= SlotKind::kComposite;
}
[[nodiscard]] constexpr bool is_nested(SlotKind kind) {
  return kind >= SlotKind::kNestedString && kind <= SlotKind::kNestedComposite;
}

struct Slot {
  SlotKind kind = SlotKind::kMessage;
  std::uint16_t column = 0;
  // The number of earlier slots of the shape that have the same column. It is not 0 if a name is
  // repeated, or if the file has run out of columns.
  std::uint16_t earlier = 0;
  // For a member of a field, the length of that field's name.
  std::uint16_t field_bytes = 0;
  // The key of a header, or the path of a member, which begins with the name of its field.
  std::string name = {};
  // For a member, the text between the previous value and this one. For kLevel, the value.
  std::string text = {};

  [[nodiscard]] bool has_column() const {
    return kind != SlotKind::kLevel && kind != SlotKind::kSplitField;
  }
  [[nodiscard]] bool is_in(std::uint16_t number) const { return has_column() && column == number; }
  // Returns the name of the field of which this is a member. The message has the empty name, and
  // other slots have none.
  [[nodiscard]] std::optional<std::string_view> object() const {
    if (!is_member(kind) && !is_nested(kind)) return std::nullopt;
    return std::string_view(name).substr(0, field_bytes);
  }
  [[nodiscard]] std::size_t memory_bytes() const {
    return sizeof(Slot) + name.size() + text.size();
  }
  friend bool operator==(const Slot&, const Slot&) = default;
};

struct Shape {
  // Indexes into Dictionary::slots: the key, if any, the headers, and then the message or its
  // members.
  std::vector<std::uint32_t> slots;
  // The text of a JSON message after its last value.
  std::string suffix;
  // That of its kLevel slot.
  std::optional<Level> level;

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
  // No two are equal.
  std::vector<Slot> slots;
  std::vector<Shape> shapes;
  std::vector<Column> columns;

  // Returns a range of `const Slot&`.
  [[nodiscard]] auto slots_of(const Shape& shape) const {
    return std::views::transform(
        shape.slots, [this](std::uint32_t number) -> const Slot& { return slots[number]; });
  }
  // The size of the slots, shapes and templates in memory, without the overhead of the allocator.
  [[nodiscard]] std::size_t memory_bytes() const;
  friend bool operator==(const Dictionary&, const Dictionary&) = default;
};

// Returns what a shape counts toward kDictionaryBytesMax in a file of this version. In version 1,
// each shape pays for all of its slots, and the slots count for nothing by themselves.
[[nodiscard]] std::size_t shape_bytes(std::span<const Slot> slots, std::string_view suffix,
                                      FileVersion version);

// Adds shapes to a dictionary, and those of their slots that it lacks. Not thread-safe.
class ShapeAdder {
 public:
  // `dictionary` must have no slots, and outlive this object.
  explicit ShapeAdder(Dictionary& dictionary) : dictionary_(dictionary) {}

  // Sets Slot::earlier of `slots`, which have their columns. Returns the memory of the new ones.
  std::size_t add(std::span<Slot> slots, std::string_view suffix);

 private:
  Dictionary& dictionary_;
  // By their encoding.
  StringTable numbers_;
  // By column. All are 0 between calls.
  std::vector<std::uint16_t> uses_ = std::vector<std::uint16_t>(kColumnsMax);
};

// In version 1, `dictionary` must have no split fields.
[[nodiscard]] PartEncoder encode_dictionary(const Dictionary& dictionary, FileVersion version);
// Fails with kCorrupt if a limit is exceeded, or if a slot, column or list is referred to but
// missing.
[[nodiscard]] Result<Dictionary> decode_dictionary(Bytes bytes, FileVersion version);

}  // namespace lignum::columns
