#include "cli/apply/definitions.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <cctype>
#include <cstddef>
#include <expected>
#include <filesystem>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/config/flag_value.h"
#include "cli/config/text_file.h"
#include "cli/input/loki_rules.h"
#include "cli/input/yaml_documents.h"
#include "raft/base/error.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

constexpr std::array<std::string_view, 10> kDefinitionLists = {
    "settings", "policies",  "ingest_rules", "streams", "users",
    "roles",    "receivers", "alerts",       "metrics", "searches"};
// These are text even without quotes, so that `query: 500` searches for "500".
constexpr std::array<std::string_view, 4> kAlwaysText = {"name", "owner", "query", "logql"};
// YAML's aliases can multiply the contents of a small file, and can contain themselves.
constexpr std::size_t kExpandedBytesMax = std::size_t{128} << 20;
constexpr std::size_t kBytesPerValue = 64;
constexpr int kYamlDepthMax = 16;

// Returns the number or the boolean that an unquoted text stands for, if any.
std::optional<json::value> typed_scalar(const std::string& text) {
  boost::system::error_code error;
  json::value value = json::parse(ascii_lowercase(text), error);
  if (error || value.is_structured() || value.is_string()) return std::nullopt;
  return value;
}

// Converts the documents of one file. The calls of yaml-cpp may throw.
class DefinitionReader {
 public:
  explicit DefinitionReader(const std::string& file) : file_(file) {}

  Result<void> read(const YAML::Node& document, std::vector<Definition>& out) {
    if (document.IsNull()) return {};
    if (!document.IsMap()) return wrong(document, "expected lists such as 'alerts:' or 'streams:'");
    for (const auto& pair : document) {
      const std::string& list = pair.first.Scalar();
      // As in Compose, such a key holds anchors for the rest of the file.
      if (list.starts_with("x-")) continue;
      if (std::ranges::count(kDefinitionLists, list) == 0) {
        return wrong(pair.first, fmt::format("unknown list '{}'; use {}", visible(list),
                                             fmt::join(kDefinitionLists, ", ")));
      }
      if (!pair.second.IsNull() && !pair.second.IsSequence()) {
        return wrong(pair.first, list + " must be a list; begin each object with '- name:'");
      }
      for (const YAML::Node& node : pair.second) {
        TRY_ASSIGN(definition, read_object(list, node));
        out.push_back(std::move(definition));
      }
    }
    return {};
  }

 private:
  [[nodiscard]] std::unexpected<Error> wrong(const YAML::Node& node, std::string_view why) const {
    return fail(Errc::kInvalidArgument, fmt::format("{}:{}: {}", file_, node.Mark().line + 1, why));
  }

  Result<Definition> read_object(const std::string& list, const YAML::Node& node) {
    TRY_ASSIGN(value, convert(node, 0, true));
    const json::value* const name =
        value.is_object() ? value.get_object().if_contains("name") : nullptr;
    if (name == nullptr || !name->is_string() || name->get_string().empty()) {
      return wrong(node, fmt::format("each object in {} needs a 'name'", list));
    }
    Definition out{.list = list,
                   .name = std::string(name->get_string()),
                   .members = value.get_object(),
                   .file = file_,
                   .line = node.Mark().line + 1};
    out.members.stable_erase("name");
    for (const auto& pair : node)
      out.member_lines[pair.first.Scalar()] = pair.first.Mark().line + 1;
    // The nodes ignore these, so that a client can send a reply back.
    for (const char* state : {"id", "changed", "set", "editable", "status"}) {
      if (!out.members.contains(state)) continue;
      return fail(Errc::kInvalidArgument,
                  fmt::format("{}: '{}' is not a setting; remove it", out.position(state), state));
    }
    const std::string owner = text_member(out.members, "owner");
    if (list == "searches" && !owner.empty() && !out.name.contains('/')) {
      out.name = owner + "/" + out.name;
    }
    return out;
  }

  // Only the members of an object itself are `typed`. Everything below them is a name, a label or a
  // topic setting, so `version: 1.10` remains the text "1.10".
  // NOLINTNEXTLINE(misc-no-recursion): at most kYamlDepthMax deep
  Result<json::value> convert(const YAML::Node& node, int depth, bool typed) {
    bytes_ += kBytesPerValue + node.Scalar().size();
    if (depth > kYamlDepthMax || bytes_ > kExpandedBytesMax) {
      return wrong(node,
                   "the file is too large or too deeply nested once its aliases are expanded");
    }
    // Otherwise `query: !debug level=info` would silently lose its first word.
    if (node.Tag().size() > 1) return wrong(node, "put a value that begins with '!' in quotes");
    if (node.IsNull()) return json::value();
    if (node.IsMap()) return convert_map(node, depth, typed);
    if (node.IsScalar()) {
      if (!is_utf8(node.Scalar())) return wrong(node, "the text is not UTF-8");
      const auto value = typed && node.Tag() == "?" ? typed_scalar(node.Scalar()) : std::nullopt;
      return value.value_or(json::value(node.Scalar()));
    }
    json::array elements;
    for (const YAML::Node& each : node) {
      TRY_ASSIGN(element, convert(each, depth + 1, typed));
      elements.push_back(std::move(element));
    }
    return json::value(std::move(elements));
  }

  // NOLINTNEXTLINE(misc-no-recursion): as above
  Result<json::value> convert_map(const YAML::Node& node, int depth, bool typed) {
    json::object members;
    for (const auto& pair : node) {
      if (!pair.first.IsScalar()) return wrong(node, "put a value that begins with '{{' in quotes");
      TRY(convert(pair.first, depth, false));
      const std::string& key = pair.first.Scalar();
      const bool may_have_type =
          key == "<<" || (pair.second.IsScalar() && std::ranges::count(kAlwaysText, key) == 0);
      TRY_ASSIGN(value, convert(pair.second, depth + 1, typed && may_have_type));
      if (!members.emplace(key, std::move(value)).second) {
        return wrong(pair.first, fmt::format("'{}' is given twice", visible(key)));
      }
    }
    // yaml-cpp does not implement merge keys (https://yaml.org/type/merge.html).
    for (const json::value& defaults : elements_of(members, "<<")) {
      if (!defaults.is_object()) return wrong(node, "'<<' takes the alias of an object");
      members.insert(defaults.get_object().begin(), defaults.get_object().end());
    }
    members.erase("<<");
    return json::value(std::move(members));
  }

  const std::string& file_;
  std::size_t bytes_ = 0;
};

Result<std::vector<Definition>> loki_definitions(const std::string& file, const std::string& text) {
  TRY_ASSIGN(rules, flag_value(file, parse_loki_rules(text)));
  std::vector<Definition> out;
  for (const LokiRule& rule : rules) {
    const std::string where = fmt::format("{}:{}: alert {}", file, rule.line, rule.name);
    TRY_ASSIGN(members, flag_value(where, rule.settings));
    out.push_back({.list = "alerts",
                   .name = rule.name,
                   .members = std::move(members),
                   .file = file,
                   .line = rule.line,
                   .from_loki = true});
  }
  return out;
}

// Every error is fatal, because --prune would delete the objects of a file that was overlooked.
Result<void> find_definition_files(const std::string& path, std::set<std::string>& files) {
  namespace fs = std::filesystem;
  std::error_code error;
  if (!fs::is_directory(path, error)) {
    files.insert(path == "-" ? "/dev/stdin" : path);
    return {};
  }
  fs::recursive_directory_iterator at(path, fs::directory_options::follow_directory_symlink, error);
  for (; !error && at != fs::recursive_directory_iterator(); at.increment(error)) {
    const fs::path& found = at->path();
    // This skips .github, and the second copy of each file in a mounted ConfigMap.
    if (found.filename().string().starts_with('.')) {
      at.disable_recursion_pending();
    } else if (found.extension() == ".yaml" || found.extension() == ".yml" ||
               !fs::exists(found, error)) {
      files.insert(found.string());
    }
  }
  if (error) return fail(Errc::kIo, fmt::format("cannot list {}: {}", path, error.message()));
  return {};
}

std::string yaml_string(const std::string& text) {
  const auto is_word = [](unsigned char c) { return std::isalnum(c) != 0 || c == '_'; };
  const auto is_plain = [&](char c) {
    return is_word(static_cast<unsigned char>(c)) || std::string_view("-./:=").contains(c);
  };
  if (!text.empty() && is_word(static_cast<unsigned char>(text.front())) && !text.ends_with(':') &&
      std::ranges::all_of(text, is_plain) && !typed_scalar(text)) {
    return text;
  }
  if (visible(text) != text || text.contains('\t')) return json::serialize(json::value(text));
  std::string quoted = "'";
  for (const char c : text) quoted.append(c == '\'' ? 2 : 1, c);
  return quoted + "'";
}

}  // namespace

std::string Definition::position(std::string_view message) const {
  auto member = member_lines.find(message.substr(0, message.find_first_of(": ")));
  if (const std::size_t quote = message.find('\'');
      member == member_lines.end() && quote != std::string_view::npos) {
    message.remove_prefix(quote + 1);
    member = member_lines.find(message.substr(0, message.find('\'')));
  }
  return fmt::format("{}:{}", file, member == member_lines.end() ? line : member->second);
}

Result<std::vector<Definition>> parse_definitions(const std::string& file,
                                                  const std::string& text) {
  try {
    std::vector<Definition> definitions;
    DefinitionReader reader(file);
    for (const YAML::Node& document : load_yaml_documents(text)) {
      const auto has = [&document](std::string_view key) {
        return document.IsMap() && document[std::string(key)];
      };
      if (has("groups") && std::ranges::none_of(kDefinitionLists, has)) {
        return loki_definitions(file, text);
      }
      TRY(reader.read(document, definitions));
    }
    return definitions;
  } catch (const YAML::Exception& error) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}:{}: invalid YAML ({}); check the indentation, and put queries and "
                            "patterns in single quotes",
                            file, error.mark.line + 1, visible(error.msg)));
  }
}

Result<std::string> parse_set_name(const std::string& file, const std::string& text) {
  const Error error(Errc::kInvalidArgument, file + " must contain only the name of the set");
  try {
    const YAML::Node name = YAML::Load(text);
    if (name.IsScalar()) return name.Scalar();
    return std::unexpected(error);
  } catch (const YAML::Exception&) {
    return std::unexpected(error);
  }
}

Result<std::vector<Definition>> load_definitions(std::span<const std::string> paths) {
  std::set<std::string> files;
  for (const std::string& path : paths) TRY(find_definition_files(path, files));
  std::vector<Definition> all;
  std::map<std::pair<std::string, std::string>, std::string> positions;
  for (const std::string& file : files) {
    TRY_ASSIGN(text, read_text_file(file, std::size_t{32} << 20));
    if (!text) return fail(Errc::kNotFound, fmt::format("{} does not exist", file));
    TRY_ASSIGN(definitions, parse_definitions(file, *text));
    for (Definition& each : definitions) {
      const auto [first, is_new] = positions.try_emplace({each.list, each.name}, each.position());
      if (!is_new) {
        return fail(Errc::kInvalidArgument,
                    fmt::format("{}: '{}' is already defined at {}; rename or remove one of them",
                                each.position(), visible(each.name), first->second));
      }
      all.push_back(std::move(each));
    }
  }
  return all;
}

std::string text_member(const json::object& members, std::string_view name) {
  const json::value* const value = members.if_contains(name);
  return value != nullptr && value->is_string() ? std::string(value->get_string()) : "";
}

json::array elements_of(const json::object& members, std::string_view name) {
  const json::value* const value = members.if_contains(name);
  if (value == nullptr || value->is_null()) return {};
  return value->is_array() ? value->get_array() : json::array(1, *value);
}

// NOLINTNEXTLINE(misc-no-recursion): the parsers limit the depth
std::string yaml_text(const json::value& value) {
  if (value.is_string()) return yaml_string(std::string(value.get_string()));
  // Boost.JSON may parse the last of 17 digits wrongly, which must not look like a change.
  if (value.is_double()) return fmt::format("{:.15g}", value.get_double());
  if (value.is_primitive()) return json::serialize(value);
  std::vector<std::string> parts;
  if (value.is_array()) {
    for (const json::value& each : value.get_array()) parts.push_back(yaml_text(each));
    return fmt::format("[{}]", fmt::join(parts, ", "));
  }
  for (const auto& [key, each] : value.get_object()) {
    parts.push_back(yaml_string(std::string(key)) + ": " + yaml_text(each));
  }
  return fmt::format("{{{}}}", fmt::join(parts, ", "));
}

}  // namespace lignum::cli
