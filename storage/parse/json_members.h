#pragma once

// Validates a JSON object and scans its members verbatim, for log ingestion and HTTP request
// bodies. A DOM parser would keep only one of several members with the same name, and would round
// numbers.

#include <boost/json/object.hpp>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace lignum::storage {

struct JsonMember {
  // Points into the scanned object, or into `unescaped_name` if it is written with escapes.
  std::string_view name;
  // The JSON text of the value, without the space around it. Points into the scanned object.
  std::string_view written;
  // If false, `written` has no escape sequence.
  bool may_have_escapes = true;
  std::shared_ptr<const std::string> unescaped_name = nullptr;

  [[nodiscard]] bool is_text() const { return written.starts_with('"'); }
  // The characters of a string; any other value as it is written.
  [[nodiscard]] std::string text() const;
};

struct JsonRules {
  // Refuse text that is not UTF-8, unpaired surrogates, and objects in which a name occurs twice,
  // at any depth.
  bool strict = false;
};
// kInvalidArgument if `text` is not a JSON object; the message says why.
[[nodiscard]] Result<boost::json::object> parse_object(std::string_view text, JsonRules rules);
// Fails like parse_object(), but takes less time.
[[nodiscard]] Result<void> check_object(std::string_view text, JsonRules rules);

// The members of an object whose name no later member may repeat.
enum class UniqueNames : std::uint8_t { kAll, kOfArrays };
// Returns kInvalidArgument naming a duplicate member, at any depth. `json` must be valid.
[[nodiscard]] Result<void> check_names_once(std::string_view json,
                                            UniqueNames which = UniqueNames::kAll);

// All members in their order, including repeated names. `object` must be a valid JSON object.
[[nodiscard]] std::vector<JsonMember> json_members(std::string_view object);
// As check_object() followed by json_members(), but reads most objects only once.
[[nodiscard]] Result<std::vector<JsonMember>> checked_members(std::string_view text,
                                                              JsonRules rules = {});

}  // namespace lignum::storage
