#include "net/logql/stages.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <algorithm>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/filter.h"
#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/logql/parser_stages.h"
#include "net/logql/template.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/match_cancellation.h"

namespace lignum::logql {

namespace {

// Adds the position in the query to an error.
Result<LokiStage> with_position(LogqlLexer& in, Result<LokiStage> stage) {
  if (!stage) return in.refuse(stage.error().message());
  return stage;
}

// ---------------------------------------------------------------- parsers

// first="hosts[0]", status. Empty if none is next.
Result<Wanted> read_wanted(LogqlLexer& in) {
  Wanted wanted;
  while (const auto name = in.take_name()) {
    std::string source(*name);
    if (in.take("=")) {
      auto text = in.take_string();
      if (!text) return in.refuse("expected a quoted string");
      source = *std::move(text);
    }
    wanted.emplace_back(label_name(*name), std::move(source));
    if (!in.take(",")) break;
    if (!LogqlLexer(in).take_name()) return in.refuse("expected a label");
  }
  return wanted;
}

Result<LokiStage> read_logfmt(LogqlLexer& in) {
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
  if (in.sees("--")) return in.refuse("logfmt has only the flags --strict and --keep-empty");
  TRY_ASSIGN(wanted, read_wanted(in));
  return logfmt_stage(std::move(wanted), rules);
}

Result<LokiStage> read_patterns(
    LogqlLexer& in, const CopyableFunction<Result<LokiStage>(std::string_view)>& stage) {
  const auto text = in.take_string();
  if (!text) return in.refuse("expected a quoted string");
  return with_position(in, stage(*text));
}

// ---------------------------------------------------------------- templates

Result<LogqlTemplate> read_template(LogqlLexer& in) {
  const auto text = in.take_string();
  if (!text) return in.refuse("expected a quoted string");
  auto parsed = LogqlTemplate::parse(*text, in.memory());
  if (!parsed) return in.refuse("in the preceding template: " + parsed.error().message());
  return parsed;
}

void set_template_error(const Error& error, LokiRow& row) {
  row.labels.set_error("TemplateFormatErr", error.message());
}

Result<LokiStage> read_line_format(LogqlLexer& in) {
  TRY_ASSIGN(format, read_template(in));
  const auto run = [format](LokiRow& row) {
    auto line = format.render(row.line, row.labels, row.formatted_bytes);
    if (line) {
      row.line = *std::move(line);
      row.labels.forget_origin();
    } else {
      set_template_error(line.error(), row);
    }
    return true;
  };
  LokiStage stage{.run = run, .changes_line = true};
  format.add_inputs(stage);
  return stage;
}

// Sets a label from a template, or renames `source` to it.
struct LabelChange {
  std::string label;
  std::string source = {};
  std::optional<LogqlTemplate> format = std::nullopt;
};

void change_labels(std::span<const LabelChange> changes, LokiRow& row) {
  // As in Loki, all templates of a stage see the labels that the first of them saw.
  std::optional<LokiLabels> seen;
  for (const LabelChange& change : changes) {
    if (!change.format) {
      const LokiLabel* const source = row.labels.find(change.source);
      if (source == nullptr) continue;
      row.labels.set(change.label, source->value);
      row.labels.erase(change.source);
      continue;
    }
    if (!seen) seen = row.labels;
    auto value = change.format->render(row.line, *seen, row.formatted_bytes);
    if (value) {
      row.labels.set(change.label, *std::move(value));
    } else {
      set_template_error(value.error(), row);
    }
  }
}

// code=status, where="{{.method}} {{.path}}"
Result<LokiStage> read_label_format(LogqlLexer& in) {
  LokiStage stage;
  std::vector<LabelChange> changes;
  do {
    const auto label = in.take_label();
    if (!label || !in.take("=")) return in.refuse("expected a label, as in code=status");
    if (*label == kErrorLabel) return in.refuse("label_format cannot set __error__");
    if (std::ranges::find(changes, *label, &LabelChange::label) != changes.end()) {
      return in.refuse(fmt::format("label_format sets '{}' twice; use two stages", *label));
    }
    if (const auto source = in.take_label()) {
      changes.push_back({.label = *label, .source = *source});
      stage.labels.push_back(*source);
    } else {
      TRY_ASSIGN(format, read_template(in));
      format.add_inputs(stage);
      changes.push_back({.label = *label, .format = std::move(format)});
    }
  } while (in.take(","));
  stage.run = [changes = std::move(changes)](LokiRow& row) {
    change_labels(changes, row);
    return true;
  };
  return stage;
}

// ---------------------------------------------------------------- drop and keep

// a, b="x". A name alone is a filter without parts, which every line passes.
Result<std::vector<LabelFilter>> read_choice(LogqlLexer& in) {
  std::vector<LabelFilter> chosen;
  do {
    LogqlLexer ahead(in);
    const auto label = ahead.take_label();
    if (!label) return in.refuse("expected a label");
    if (ahead.take_one({"=", "!=", "!~"}).empty()) {
      static_cast<void>(in.take_label());
      chosen.push_back({.label = *label});
    } else {
      TRY_ASSIGN(filter, read_matcher(in));
      chosen.push_back(std::move(filter));
    }
  } while (in.take(","));
  return chosen;
}

Result<LokiStage> read_drop(LogqlLexer& in) {
  TRY_ASSIGN(chosen, read_choice(in));
  const auto run = [chosen](LokiRow& row) {
    for (const LabelFilter& filter : chosen) {
      if (filter.passes(row.labels)) row.labels.erase(filter.label);
    }
    // The details belong to the error.
    if (row.labels.find(kErrorLabel) == nullptr) row.labels.erase(kErrorDetailsLabel);
    return true;
  };
  LokiStage stage{
      .run = run,
      .only_drops_errors = std::ranges::all_of(chosen, is_error_label, &LabelFilter::label)};
  if (stage.only_drops_errors) stage.kind = LokiStage::Kind::kFilter;
  for (const LabelFilter& filter : chosen) {
    if (filter.is_matcher()) filter.add_labels(stage.labels);
  }
  return stage;
}

Result<LokiStage> read_keep(LogqlLexer& in) {
  TRY_ASSIGN(chosen, read_choice(in));
  LokiStage stage{.kind = LokiStage::Kind::kKeep};
  for (const LabelFilter& filter : chosen) filter.add_labels(stage.labels);
  stage.run = [chosen = std::move(chosen)](LokiRow& row) {
    for (std::size_t i = row.labels.all().size(); i-- > 0;) {
      if (!query::may_continue(chosen.size())) return false;
      const std::string name = row.labels.all()[i].name;
      const auto keeps = [&](const LabelFilter& filter) {
        return filter.label == name && filter.passes(row.labels);
      };
      if (!is_error_label(name) && std::ranges::none_of(chosen, keeps)) row.labels.erase(name);
    }
    return true;
  };
  return stage;
}

// Removes the control sequences of ECMA-48, and commands for the terminal that end with BEL.
bool decolorize(LokiRow& row) {
  static const re2::RE2 kSequence(R"(\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\a\x1b]*\a|[()][0-9A-Z]))");
  if (row.line.contains('\x1b')) re2::RE2::GlobalReplace(&row.line, kSequence, "");
  return true;
}

}  // namespace

bool run_stages(std::span<const LokiStage> stages, LokiRow& row) {
  return std::ranges::all_of(stages, [&row](const LokiStage& stage) {
    // The result of a stage that was interrupted is arbitrary.
    return stage.run(row) && query::may_continue(row.line.size());
  });
}

Result<LokiStage> read_stage(LogqlLexer& in) {
  if (in.take_word("json")) {
    TRY_ASSIGN(wanted, read_wanted(in));
    return with_position(in, json_stage(wanted));
  }
  if (in.take_word("logfmt")) return read_logfmt(in);
  if (in.take_word("pattern")) return read_patterns(in, pattern_stage);
  if (in.take_word("regexp")) {
    return read_patterns(in,
                         [&in](std::string_view text) { return regexp_stage(text, in.memory()); });
  }
  if (in.take_word("unpack")) return unpack_stage();
  if (in.take_word("line_format")) return read_line_format(in);
  if (in.take_word("label_format")) return read_label_format(in);
  if (in.take_word("drop")) return read_drop(in);
  if (in.take_word("keep")) return read_keep(in);
  if (in.take_word("decolorize"))
    return LokiStage{.run = decolorize, .reads_line = true, .changes_line = true};
  return LokiStage{};
}

}  // namespace lignum::logql
