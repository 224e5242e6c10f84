#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/logql_filter.h"
#include "server/http/formats/logql_scanner.h"

namespace lignum::server::http {

// Reads the part of LogQL that selects lines: {stream="app"} |= "text" | json | status >= 500
class LogqlLines {
 public:
  explicit LogqlLines(LogqlScanner& in) : in_(in) {}

  // Adds the streams, the conditions and the stages to `query`.
  [[nodiscard]] Result<void> read(LokiQuery& query);

  // [5m], which may stand before the filters or after them.
  [[nodiscard]] std::optional<std::chrono::milliseconds> range() const { return range_; }
  // Empty without `| unwrap`.
  [[nodiscard]] const std::string& unwrap() const { return unwrap_; }
  [[nodiscard]] LogqlUnit unit() const { return unit_; }

 private:
  [[nodiscard]] Result<void> read_selector();
  [[nodiscard]] Result<void> read_range();
  [[nodiscard]] Result<void> read_line_filter(std::string_view filter);
  [[nodiscard]] Result<void> read_pipe();
  [[nodiscard]] Result<void> read_unwrap();
  [[nodiscard]] Result<void> add(LabelFilter filter);

  LogqlScanner& in_;
  LokiQuery* query_ = nullptr;
  std::vector<std::string> conditions_;
  std::optional<std::chrono::milliseconds> range_;
  std::string unwrap_;
  LogqlUnit unit_ = LogqlUnit::kNone;
  // The labels, or the line, are no longer those of the record.
  bool labels_changed_ = false;
  bool line_changed_ = false;
};

}  // namespace lignum::server::http
