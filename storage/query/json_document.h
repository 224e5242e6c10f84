#pragma once

// A JSON object or array as queries see it. Strings are decoded, and all other values stay as they
// are written, so that text copied from a record finds it. A DOM parser would turn 25.30 into 25.3,
// and keep only one of several members with the same name.

#include <cstddef>
#include <cstdint>
#include <forward_list>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"
#include "storage/text/json_scanner.h"

namespace lignum::query {

// The views that a callback receives are valid during the call.
class JsonDocument {
 public:
  using Accept = FunctionRef<bool(std::string_view value)>;
  using Visitor = FunctionRef<void(std::string_view path, std::string_view value)>;

  enum class Values : std::uint8_t {
    kAll,      // whatever any_value() finds at some path
    kScalars,  // no objects or arrays
    kFields,   // an object is replaced by its members if it has any, and an array is one value
  };

  // Takes linear time, and borrows `text`. The document is empty if that is not valid JSON.
  explicit JsonDocument(std::string_view text);
  JsonDocument(const JsonDocument&) = delete;
  JsonDocument& operator=(const JsonDocument&) = delete;

  [[nodiscard]] std::string_view text() const { return text_; }

  // Calls `accept` for the values at a path such as user.id until it returns true, and returns
  // whether it did. A member that is an array yields its text and then its elements. The document
  // itself is not a value, so the empty path yields only the elements of an array.
  [[nodiscard]] bool any_value(std::string_view path, Accept accept) const;
  // Puts `prefix` before each path. It ends with a dot, or is empty if the document is an object.
  void each_value(std::string prefix, Values values, Visitor visit) const;

 private:
  struct Item {
    // Decoded. Empty for an element of an array.
    std::string_view name;
    std::string_view written = {};
    // The index after the last item that this one contains.
    std::uint32_t end = 0;
    // Both are false beyond kJsonDepthMax.
    bool is_object = false;
    bool is_array = false;
  };

  [[nodiscard]] bool scan(JsonScanner& in, std::string_view name, std::size_t depth);
  [[nodiscard]] bool any_within(std::size_t outer, std::string_view path, Accept accept) const;
  void each_within(std::size_t outer, std::string& prefix, Values values, Visitor visit) const;

  const std::string_view text_;
  // In the order in which they begin.
  std::vector<Item> items_;
  // The names that are written with escapes.
  std::forward_list<std::string> names_;
};

// Returns the rest of `path` after the member `name`: "id" for user.id and user. It is empty if the
// two are equal, and has null data if the path does not lead there.
[[nodiscard]] inline std::string_view path_below(std::string_view path, std::string_view name) {
  if (path == name) return "";
  const bool below =
      path.size() > name.size() + 1 && path.starts_with(name) && path[name.size()] == '.';
  return below ? path.substr(name.size() + 1) : std::string_view();
}

}  // namespace lignum::query
