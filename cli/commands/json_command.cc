#include "cli/commands/json_command.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace json = boost::json;

CLI::Option* add_text_flag(CLI::App& command, const std::string& name, const std::string& help) {
  return command.add_option(name)->description(help)->type_name("TEXT")->take_all();
}

std::vector<std::string> values_given(const CLI::App& command, const std::string& name) {
  const CLI::Option* const option = command.get_option_no_throw(name);
  return option == nullptr ? std::vector<std::string>() : option->results();
}

std::optional<std::string> value_given(const CLI::App& command, const std::string& name) {
  const std::vector<std::string> values = values_given(command, name);
  return values.empty() ? std::nullopt : std::optional(values.back());
}

json::array names_in(const std::vector<std::string>& values) {
  json::array names;
  for (const std::string& value : values) {
    for (const auto name : std::views::split(value, ',')) {
      names.emplace_back(std::string(name.begin(), name.end()));
    }
  }
  return names;
}

CLI::App& add_list_format(CLI::App& command) {
  add_text_flag(command, "-o,--output", "table or json [table]");
  return command;
}

const json::value& member_in(const json::value& object, std::string_view name) {
  static const json::value kNull;
  const json::value* const found =
      object.is_object() ? object.get_object().if_contains({name.data(), name.size()}) : nullptr;
  return found == nullptr ? kNull : *found;
}

const json::array& array_in(const json::value& object, std::string_view name) {
  static const json::array kEmpty;
  const json::value& member = member_in(object, name);
  return member.is_array() ? member.get_array() : kEmpty;
}

std::string json_cell(const json::value& value, std::string_view otherwise) {
  std::vector<std::string> parts;
  if (value.is_string()) parts.push_back(visible(std::string(value.get_string())));
  if (value.is_number()) parts.push_back(fmt::format("{:.15g}", value.to_number<double>()));
  if (value.is_bool()) parts.emplace_back(value.get_bool() ? "yes" : "no");
  for (const json::value& each : value.is_array() ? value.get_array() : json::array()) {
    parts.push_back(json_cell(each));
  }
  for (const auto& each : value.is_object() ? value.get_object() : json::object()) {
    parts.push_back(visible(std::string(each.key())) + "=" + json_cell(each.value(), ""));
  }
  const std::string text = fmt::format("{}", fmt::join(parts, value.is_array() ? "," : " "));
  return text.empty() ? std::string(otherwise) : text;
}

std::string cell_in(const json::value& object, std::string_view name, std::string_view otherwise) {
  return json_cell(member_in(object, name), otherwise);
}

void print_json_lines(Terminal& terminal, const json::array& values) {
  for (const json::value& value : values) terminal.data(json::serialize(value) + "\n");
}

void print_members(Terminal& terminal, const json::object& object, ListFormat format) {
  if (format == ListFormat::kJson) return terminal.data(json::serialize(object) + "\n");
  std::optional<Table> table;
  for (const auto& [member, value] : object) {
    // In a single cell, it would be unclear where one object of a list ends.
    const bool has_objects =
        value.is_array() && !value.get_array().empty() && value.get_array().front().is_object();
    for (const json::value& each : has_objects ? value.get_array() : json::array(1, value)) {
      std::vector<std::string> row = {std::string(member), json_cell(each)};
      if (table) {
        table->add(std::move(row));
      } else {
        table.emplace(std::move(row));
      }
    }
  }
  if (table) terminal.data(table->text());
}

void declare_describe(CLI::App& noun, const std::string& argument, const std::string& help) {
  CLI::App& command = add_list_format(*noun.add_subcommand("describe", help));
  add_text_flag(command, argument, fmt::format("As shown by 'logctl {} ls'", noun.get_name()))
      ->required();
}

Result<Action> prepare_describe(const CLI::App& command, Result<json::array> (*list)(Session&),
                                const char* key) {
  TRY_ASSIGN(format, parse_list_format(value_given(command, "--output").value_or("table")));
  const CLI::Option& argument = *command.get_options(&CLI::Option::get_positional).front();
  const std::string name = argument.results().back();
  const std::string missing =
      fmt::format("there is no {} '{}'; 'logctl {} ls' lists them",
                  ascii_lowercase(argument.get_name()), name, command.get_parent()->get_name());
  return [=](Runtime& runtime) {
    return run_with_client(runtime, [&](Session& session) -> Outcome {
      TRY_ASSIGN(objects, list(session));
      for (const json::value& object : objects) {
        if (cell_in(object, key) != name) continue;
        print_members(session.terminal, object.as_object(), format);
        return ExitCode::kOk;
      }
      return fail(Errc::kNotFound, missing);
    });
  };
}

}  // namespace lignum::cli
