#include "server/http/formats/logql_stages.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/records/text_line.h"
#include "raft/base/error.h"
#include "server/http/formats/logql_filter.h"
#include "server/http/formats/logql_parsers.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/loki_labels.h"

namespace lignum::server::http {

namespace {

// Adds the place to an error.
Result<LokiStage> placed(LogqlScanner& in, Result<LokiStage> stage) {
  if (!stage) return in.refuse(stage.error().message());
  return stage;
}

// ---------------------------------------------------------------- parsers

// first="hosts[0]", status. Empty if none is next.
Result<Wanted> read_wanted(LogqlScanner& in) {
  Wanted wanted;
  while (const auto name = in.take_name()) {
    std::string source(*name);
    if (in.take("=")) {
      auto text = in.take_string();
      if (!text) return in.refuse("a text in quotes comes here");
      source = *std::move(text);
    }
    wanted.emplace_back(*name, std::move(source));
    if (!in.take(",")) break;
  }
  return wanted;
}

Result<LokiStage> read_logfmt(LogqlScanner& in) {
  LogfmtRules rules;
  while (true) {
    if (in.take("--strict")) {
      rules.strict = true;
    } else if (in.take("--keep-empty")) {
      rules.keep_empty = true;
    } else {
      break;
    }
  }
  TRY_ASSIGN(wanted, read_wanted(in));
  return logfmt_stage(std::move(wanted), rules);
}

Result<LokiStage> read_patterns(LogqlScanner& in, Result<LokiStage> (*stage)(std::string_view)) {
  const auto text = in.take_string();
  if (!text) return in.refuse("a text in quotes comes here");
  return placed(in, stage(*text));
}

// ---------------------------------------------------------------- templates

// Returns nothing if the text is too long. Then the row has the label __error__, as in Loki.
using Format = std::function<std::optional<std::string>(LokiRow&)>;
constexpr std::size_t kFormattedBytesMax = std::size_t{4} << 20;

// "{{.method}} {{ .path }}": text and the values of labels.
Result<Format> read_format(LogqlScanner& in) {
  const auto text = in.take_string();
  if (!text) return in.refuse("a text in quotes comes here");
  std::vector<std::pair<std::string, std::string>> parts;
  std::string_view rest(*text);
  while (!rest.empty()) {
    const std::size_t begin = rest.find("{{");
    parts.emplace_back(rest.substr(0, begin), "");
    if (begin == std::string_view::npos) break;
    const std::size_t end = rest.find("}}", begin);
    if (end == std::string_view::npos) return in.refuse("'{{' has no '}}'");
    LogqlScanner action(rest.substr(begin + 2, end - begin - 2));
    const bool label = action.take(".");
    const auto name = action.take_name();
    const bool known = name && action.at_end() && (label || *name == "__line__");
    if (!known) {
      return in.refuse(fmt::format("'{}' is not supported; use labels only, as in {{{{.status}}}}",
                                   rest.substr(begin, end + 2 - begin)));
    }
    parts.back().second = *name;
    rest.remove_prefix(end + 2);
  }
  return [parts = std::move(parts)](LokiRow& row) -> std::optional<std::string> {
    std::string out;
    for (const auto& [before, label] : parts) {
      const std::string_view value =
          label == "__line__" ? std::string_view(row.line) : row.labels.get(label);
      row.formatted_bytes += before.size() + value.size();
      if (row.formatted_bytes > kFormattedBytesMax) {
        row.labels.set("__error__", "TemplateFormatErr");
        return std::nullopt;
      }
      out += before;
      out += value;
    }
    return out;
  };
}

Result<LokiStage> read_line_format(LogqlScanner& in) {
  TRY_ASSIGN(format, read_format(in));
  return LokiStage{.run =
                       [format = std::move(format)](LokiRow& row) {
                         if (auto line = format(row)) row.line = *std::move(line);
                         return true;
                       },
                   .changes_line = true};
}

// code=status, where="{{.method}} {{.path}}"
Result<LokiStage> read_label_format(LogqlScanner& in) {
  struct Change {
    std::string label;
    std::string source;
    Format format;
  };
  std::vector<Change> changes;
  do {
    const auto label = in.take_name();
    if (!label || !in.take("=")) return in.refuse("a label comes here, as in code=status");
    Change change{.label = std::string(*label)};
    if (const auto source = in.take_name()) {
      change.source = *source;
    } else {
      TRY_ASSIGN(format, read_format(in));
      change.format = std::move(format);
    }
    changes.push_back(std::move(change));
  } while (in.take(","));
  return LokiStage{.run = [changes = std::move(changes)](LokiRow& row) {
    for (const Change& change : changes) {
      std::string value = change.format ? change.format(row).value_or("")
                                        : std::string(row.labels.get(change.source));
      row.labels.erase(change.source);
      if (!value.empty()) row.labels.set(change.label, std::move(value));
    }
    return true;
  }};
}

// ---------------------------------------------------------------- drop and keep

// a, b="x"
Result<LokiStage> read_choice(LogqlScanner& in, bool keeps) {
  std::vector<LabelFilter> chosen;
  do {
    LogqlScanner ahead(in);
    const auto label = ahead.take_name();
    if (!label) return in.refuse("a label comes here");
    if (ahead.take_one({"=", "!"}).empty()) {
      in.take(*label);
      chosen.push_back({.label = std::string(*label)});
    } else {
      TRY_ASSIGN(filter, read_comparison(in));
      chosen.push_back(std::move(filter));
    }
  } while (in.take(","));
  return LokiStage{.run = [chosen = std::move(chosen), keeps](LokiRow& row) {
    const std::vector<LokiLabel> before = row.labels.all();
    for (const LokiLabel& label : before) {
      const bool found = std::ranges::any_of(chosen, [&](const LabelFilter& filter) {
        return filter.label == label.name &&
               (filter.comparison.empty() || matches(filter, row.labels));
      });
      if (found != keeps) row.labels.erase(label.name);
    }
    return true;
  }};
}

}  // namespace

Result<LokiStage> read_stage(LogqlScanner& in) {
  if (in.take_word("json")) {
    TRY_ASSIGN(wanted, read_wanted(in));
    return placed(in, json_stage(wanted));
  }
  if (in.take_word("logfmt")) return read_logfmt(in);
  if (in.take_word("pattern")) return read_patterns(in, pattern_stage);
  if (in.take_word("regexp")) return read_patterns(in, regexp_stage);
  if (in.take_word("unpack")) return unpack_stage();
  if (in.take_word("line_format")) return read_line_format(in);
  if (in.take_word("label_format")) return read_label_format(in);
  if (in.take_word("drop")) return read_choice(in, false);
  if (in.take_word("keep")) return read_choice(in, true);
  if (in.take_word("decolorize")) {
    return LokiStage{.run =
                         [](LokiRow& row) {
                           row.line = records::without_colors(row.line);
                           return true;
                         },
                     .changes_line = true};
  }
  return LokiStage{};
}

}  // namespace lignum::server::http
