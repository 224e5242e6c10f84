#pragma once

// The templates of line_format and label_format: a part of Go's text/template, with Loki's
// functions for text and numbers. docs/logql.md lists them.
// https://grafana.com/docs/loki/latest/query/template_functions/

#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <cstddef>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/logql/labels.h"
#include "server/logql/stages.h"

namespace lignum::server::logql {

// The maximum output of templates for one line, and of label_replace for one label.
inline constexpr std::size_t kFormattedBytesMax = std::size_t{4} << 20;

struct TemplateNode;

// A parsed template. Immutable; copies share the tree.
class LogqlTemplate {
 public:
  // kInvalidArgument names the function or action that is not supported.
  [[nodiscard]] static Result<LogqlTemplate> parse(std::string_view text, net::MemoryMeter& memory);

  // Returns the template's output for one log line and its labels, and adds the output's size to
  // `formatted_bytes`. Fails with kInvalidArgument if that sum exceeds kFormattedBytesMax or a
  // template function fails, and with the error of LokiLabels::reserve() if memory is refused.
  [[nodiscard]] Result<std::string> render(std::string_view line, const LokiLabels& labels,
                                           std::size_t& formatted_bytes) const;
  // Declares the labels that the template reads, and whether it reads the line.
  void add_inputs(LokiStage& stage) const;

 private:
  std::shared_ptr<const TemplateNode> root_;
};

// Appends `text` to `out`, with $1, ${1}, $name and ${name} replaced by the groups of a match of
// `pattern`, and $$ by $, as Go's Regexp.Expand does. kInvalidArgument if `out` grows beyond
// kFormattedBytesMax. `reserve` is told each new size of `out`, and may refuse it.
[[nodiscard]] Result<void> expand_groups(std::string_view text, const re2::RE2& pattern,
                                         std::span<const re2::StringPiece> groups,
                                         const std::function<Result<void>(std::size_t)>& reserve,
                                         std::string& out);

}  // namespace lignum::server::logql
