#pragma once

// Reads the rule files of Loki's ruler, which have the format of Prometheus:
// https://grafana.com/docs/loki/latest/alert/

#include <boost/json/object.hpp>
#include <string>
#include <vector>

#include "raft/base/error.h"

namespace lignum::cli {

struct LokiRule {
  // A valid name that is unique within the file.
  std::string name;
  // The name of its group, which may be empty.
  std::string group;
  // The line of the file at which the rule begins.
  int line = 0;
  // The rule in the JSON of docs/alerts.md, or why it cannot be imported.
  Result<boost::json::object> settings;
};

// Fails with kInvalidArgument if `text` is not YAML with a list of groups.
[[nodiscard]] Result<std::vector<LokiRule>> parse_loki_rules(const std::string& text);

}  // namespace lignum::cli
