#pragma once

// Helpers for the commands that turn their flags into a JSON document, which the node validates,
// and print the JSON of its reply. Their flags are not bound to variables, but looked up by name.

#include <CLI/App.hpp>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/commands/command.h"
#include "cli/config/session.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"

namespace lignum::cli {

CLI::Option* add_text_flag(CLI::App& command, const std::string& name, const std::string& help);
// Adds -o, and returns `command`.
CLI::App& add_list_format(CLI::App& command);
// Return all values of a flag, or the last one; none if the command does not have the flag.
[[nodiscard]] std::vector<std::string> values_given(const CLI::App& command,
                                                    const std::string& name);
[[nodiscard]] std::optional<std::string> value_given(const CLI::App& command,
                                                     const std::string& name);
// Splits each value at its commas.
[[nodiscard]] boost::json::array names_in(const std::vector<std::string>& values);

// Return a member of `object`, valid as long as that. A missing one is null, or an empty array.
[[nodiscard]] const boost::json::value& member_in(const boost::json::value& object,
                                                  std::string_view name);
[[nodiscard]] const boost::json::array& array_in(const boost::json::value& object,
                                                 std::string_view name);
// Format any value or member for a table. Null and empty values are `otherwise`.
[[nodiscard]] std::string json_cell(const boost::json::value& value,
                                    std::string_view otherwise = "-");
[[nodiscard]] std::string cell_in(const boost::json::value& object, std::string_view name,
                                  std::string_view otherwise = "-");
void print_json_lines(Terminal& terminal, const boost::json::array& values);
// Prints an object as one line of JSON, or as a table with a row for each member.
void print_members(Terminal& terminal, const boost::json::object& object, ListFormat format);

// The `describe` of a noun whose `ls -o json` has all there is to show. `argument` names one of its
// objects in capitals, such as "USER".
void declare_describe(CLI::App& noun, const std::string& argument, const std::string& help);
// Returns the action of that `command`. It prints the object of `list` whose member `key` equals
// the argument, or fails with kNotFound.
[[nodiscard]] Result<Action> prepare_describe(const CLI::App& command,
                                              Result<boost::json::array> (*list)(Session&),
                                              const char* key = "name");

}  // namespace lignum::cli
