#include "cli/config/agent_config.h"

#include <fmt/format.h>
#include <toml++/toml.h>

#include <string>
#include <utility>
#include <vector>

#include "cli/config/text_file.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

std::string file_and_line(const std::string& path, const toml::source_region& source) {
  return fmt::format("{}:{}", path, source.begin.line);
}

Result<toml::table> read_toml_file(const std::string& path) {
  const auto read = read_text_file(path);
  if (!read) return fail(Errc::kInvalidArgument, read.error().message());
  const auto& text = *read;
  if (!text) return fail(Errc::kInvalidArgument, fmt::format("there is no file '{}'", path));
  try {
    return toml::parse(*text);
  } catch (const toml::parse_error& error) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}: {}", file_and_line(path, error.source()), error.description()));
  }
}

Result<InputSetting> read_input_setting(const std::string& path, const toml::key& key,
                                        const toml::node& value) {
  InputSetting setting{.location = file_and_line(path, key.source()),
                       .key = std::string(key.str())};
  const toml::array* const list = value.as_array();
  if (const auto* const flag = value.as_boolean()) {
    setting.type = InputSetting::Type::kBoolean;
    setting.values.emplace_back(flag->get() ? "true" : "false");
  } else if (const auto* const text = value.as_string()) {
    setting.values.push_back(text->get());
  } else if (list != nullptr && (list->empty() || list->is_homogeneous(toml::node_type::string))) {
    setting.type = InputSetting::Type::kList;
    for (const toml::node& element : *list) setting.values.push_back(element.as_string()->get());
  } else {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}: '{}' must be a string, a list of strings, true or false",
                            setting.location, setting.key));
  }
  return setting;
}

}  // namespace

Result<std::vector<InputTable>> read_agent_config(const std::string& path) {
  TRY_ASSIGN(file, read_toml_file(path));
  std::vector<InputTable> inputs;
  for (const auto& [name, tables] : file) {
    if (name.str() != "input" || !tables.is_array_of_tables()) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("{}: unexpected '{}'; the file may contain only [[input]] tables",
                              file_and_line(path, name.source()), name.str()));
    }
    for (const toml::node& table : *tables.as_array()) {
      inputs.push_back({.location = file_and_line(path, table.source())});
      for (const auto& [key, value] : *table.as_table()) {
        TRY_ASSIGN(setting, read_input_setting(path, key, value));
        inputs.back().settings.push_back(std::move(setting));
      }
    }
  }
  if (!inputs.empty()) return inputs;
  return fail(
      Errc::kInvalidArgument,
      fmt::format("{}: there is no input; add an [[input]] table with name, files and stream",
                  path));
}

}  // namespace lignum::cli
