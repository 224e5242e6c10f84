#pragma once

// Splits a message or field that is a JSON object into its skeleton and the values of its members.
// The skeleton is all other text, including names and white space, so the object can be rebuilt
// byte for byte. A JSON library would not do: it decodes the values and drops the white space.
//
// Searches rely on this property: the query matcher parses every object that is split, and finds
// the same members in it. The splitter therefore accepts only what JsonScanner does.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "storage/text/json_scanner.h"

namespace lignum::columns {

// Stands for a value in a skeleton. Valid JSON does not contain this byte.
inline constexpr char kSkeletonPlaceholder = '\x01';

inline constexpr std::size_t kJsonMembersMax = 512;
inline constexpr std::size_t kJsonPathBytesMax = 256;

// A member that has a value of its own. A non-empty object has none; its members have.
struct JsonMember {
  enum class Type : std::uint8_t {
    kString,     // the value is the text between the quotes, with its escapes
    kLiteral,    // a number, true, false or null
    kComposite,  // an array, or an empty object
  };
  Type type = Type::kString;
  // The names of the enclosing members and its own, joined by dots.
  std::string path;
};

// Splits one message after another, reusing its buffers. Not thread-safe.
class JsonSplitter {
 public:
  // Takes linear time. Returns false unless `message` starts with a valid object that has members,
  // only white space follows it, and it is within the limits for members and nesting.
  [[nodiscard]] bool split(std::string_view message);

  // The results of the last successful split(). The values point into its argument. The skeleton
  // determines the members: each placeholder is followed by the JsonMember::Type of its value.
  [[nodiscard]] std::string_view skeleton() const { return {skeleton_.data(), skeleton_bytes_}; }
  [[nodiscard]] const std::vector<std::string_view>& values() const { return values_; }

  // As split(), but slower, and returns the member of each value. Also refuses empty names, names
  // with escapes, long paths and duplicate paths. The caller must have called it successfully once
  // for each skeleton that it uses.
  [[nodiscard]] std::optional<std::vector<JsonMember>> describe(std::string_view message);

 private:
  struct Description;

  // These parse one element of the grammar, like the methods of JsonScanner.
  [[nodiscard]] bool object(std::size_t depth);
  [[nodiscard]] bool describe_member(std::string_view name, std::size_t depth);
  [[nodiscard]] bool member_value(std::size_t depth);
  void copy_until(const char* end);

  JsonScanner in_;
  // The skeleton has all of the message before this position.
  const char* copied_ = nullptr;
  // Only skeleton_bytes_ of the buffer are used.
  std::string skeleton_;
  std::size_t skeleton_bytes_ = 0;
  std::vector<std::string_view> values_;
  // Set during describe().
  Description* description_ = nullptr;
};

}  // namespace lignum::columns
