#pragma once

// The templates of line_format and label_format: a part of Go's text/template, with Loki's
// functions for text and numbers. docs/logql.md lists them.
// https://grafana.com/docs/loki/latest/query/template_functions/
//
// The labels and annotations of alerts use the same language, with the variables and functions of
// Prometheus (docs/alerts.md).

#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/logql/labels.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::logql {

// The maximum output of templates for one line, and of label_replace for one label.
inline constexpr std::size_t kFormattedBytesMax = std::size_t{4} << 20;

struct TemplateNode;

enum class TemplateDialect : std::uint8_t { kLine, kAlert };

// The values of $labels, $value and $externalURL.
struct AlertVariables {
  // Names and values, sorted by name.
  std::span<const std::pair<std::string, std::string>> labels = {};
  double value = 0;
  std::string_view external_url = {};
};

// A parsed template. Immutable; copies share the tree.
class LogqlTemplate {
 public:
  // kInvalidArgument names the function or action that is not supported.
  [[nodiscard]] static Result<LogqlTemplate> parse(
      std::string_view text, net::MemoryMeter& memory,
      TemplateDialect dialect = TemplateDialect::kLine);

  // Returns the template's output for one log line and its labels, and adds the output's size to
  // `formatted_bytes`. Fails with kInvalidArgument if that sum exceeds kFormattedBytesMax or a
  // template function fails, and with the error of LokiLabels::reserve() if memory is refused.
  [[nodiscard]] Result<std::string> render(std::string_view line, const LokiLabels& labels,
                                           std::size_t& formatted_bytes) const;
  // Declares the labels that the template reads, and whether it reads the line.
  void add_inputs(LokiStage& stage) const;

  // Renders a template of TemplateDialect::kAlert, for which the methods above must not be used.
  // Stops once the output exceeds `bytes_max`. Fails with kInvalidArgument if a function does, or
  // if a text within an action exceeds 16 KiB.
  [[nodiscard]] Result<std::string> render(const AlertVariables& alert,
                                           std::size_t bytes_max) const;
  // True if the template contains $value.
  [[nodiscard]] bool reads_value() const;

 private:
  std::shared_ptr<const TemplateNode> root_;
};

// Appends `text` to `out`, with $1, ${1}, $name and ${name} replaced by the groups of a match of
// `pattern`, and $$ by $, as Go's Regexp.Expand does. kInvalidArgument if `out` grows beyond
// kFormattedBytesMax. `reserve` is told each new size of `out`, and may refuse it.
[[nodiscard]] Result<void> expand_groups(std::string_view text, const re2::RE2& pattern,
                                         std::span<const re2::StringPiece> groups,
                                         const CopyableFunction<Result<void>(std::size_t)>& reserve,
                                         std::string& out);

}  // namespace lignum::logql
