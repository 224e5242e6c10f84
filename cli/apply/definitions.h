#pragma once

// Reads the YAML files that `logctl apply` applies, and writes those of `logctl export`
// (docs/guides/apply.md). Only the syntax is checked here; each kind checks its own members.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace lignum::cli {

// One object of a file.
struct Definition {
  // The list that contains it, such as "alerts" or "ingest_rules".
  std::string list;
  // Unique within the list, across all files. For a search, OWNER/NAME.
  std::string name;
  // The members as they were written, without `name`.
  boost::json::object members;
  std::string file;
  // The lines, counted from 1, of the object and of each of its members.
  int line = 0;
  std::map<std::string, int, std::less<>> member_lines{};
  // An alert from a rule file of Loki, which has neither an owner nor receivers.
  bool from_loki = false;

  // Returns "FILE:LINE". If `message` begins with a member's name, or quotes one,
  // the line is that of the member.
  [[nodiscard]] std::string position(std::string_view message = {}) const;
};

// Reads files, and the *.yaml and *.yml files below directories, in the order of their paths. Fails
// with kNotFound or kIo if a path cannot be read, and with kInvalidArgument, naming the file and
// the line, for invalid YAML, an unknown list, and a name or a member that occurs twice.
[[nodiscard]] Result<std::vector<Definition>> load_definitions(std::span<const std::string> paths);

// Like load_definitions(), for the text of one file, and without the check for repeated names.
[[nodiscard]] Result<std::vector<Definition>> parse_definitions(const std::string& file,
                                                                const std::string& text);

// Reads a file that contains only the name of a set. It is YAML, so it may have comments, and any
// line ending or encoding that an editor has chosen.
[[nodiscard]] Result<std::string> parse_set_name(const std::string& file, const std::string& text);

// Returns a member if it is a string, and otherwise an empty text.
[[nodiscard]] std::string text_member(const boost::json::object& members, std::string_view name);
// Returns the elements of a member that is an array, nothing if it is absent or null, and otherwise
// the member itself.
[[nodiscard]] boost::json::array elements_of(const boost::json::object& members,
                                             std::string_view name);

// Returns one line of YAML without control characters, which is read back as the same value.
[[nodiscard]] std::string yaml_text(const boost::json::value& value);

}  // namespace lignum::cli
