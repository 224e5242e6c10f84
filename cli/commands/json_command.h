#pragma once

// Helpers for the commands that turn their flags into a JSON document, which the node validates,
// and print the JSON of its reply. Their flags are not bound to variables, but looked up by name.

#include <CLI/App.hpp>
#include <boost/json/array.hpp>
#include <boost/json/value.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/output/terminal.h"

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

}  // namespace lignum::cli
