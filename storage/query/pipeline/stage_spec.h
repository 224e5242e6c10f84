#pragma once

// The parsed stages of a pipeline (docs/pipelines.md). A spec describes a stage and holds no state;
// stage.h creates the running stage from it. Specs are immutable and may be shared by threads.
//
// A stage receives and returns *rows*. At first the rows are log records. After `fields`, `stats`,
// `top`, `uniq` or `patterns` they are the rows of a *table*, whose columns are known in advance.

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/time.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/query.h"

namespace re2 {
class RE2;
}

namespace lignum::query {

// A column of a table. Every cell is text, or absent.
struct Column {
  enum class Type : std::uint8_t {
    kText,
    kNumber,   // a JSON number
    kTime,     // as time_cell() returns it
    kSeconds,  // the same, without a fraction of a second
  };
  std::string name;
  Type type = Type::kText;
  // The cells are too long for an aligned table, and are shown only in other formats.
  bool is_detail = false;
  // An aligned table may shorten the fractions of these numbers: averages and percentiles.
  bool may_round = false;

  [[nodiscard]] bool is_time() const { return type == Type::kTime || type == Type::kSeconds; }
};
// The columns of a table. Empty if the rows are records.
using Columns = std::vector<Column>;

// `extract`, `regexp`, `json` and `logfmt`: sets fields from the text of the field `source`.
struct ParseSpec {
  struct Json {};
  struct Logfmt {};
  using Regexp = std::shared_ptr<const re2::RE2>;
  using Format = std::variant<Json, Logfmt, CapturePattern, Regexp>;

  Format format;
  std::string source = "msg";
};

struct WhereSpec {
  Query query;
};

// `fields a, b`: returns a table with the stage's output columns.
struct KeepFieldsSpec {};

// `fields -a, -b*`: removes the fields whose name meets one of the conditions.
struct DropFieldsSpec {
  std::vector<Condition> names;
};

struct LimitSpec {
  std::uint64_t rows = 0;
};

// One function of `stats`, such as p99(ms).
struct Aggregate {
  enum class Function : std::uint8_t { kCount, kCountUniq, kSum, kAvg, kMin, kMax, kPercentile };
  Function function = Function::kCount;
  // Absent only in count().
  std::optional<std::string> field = std::nullopt;
  // For kPercentile: from 0 to 100.
  double percent = 0;
  // The field is _time or a time column.
  bool of_time = false;
};

// `stats`, `top` and `uniq`. The output columns are _time if there is an interval, the fields of
// `by`, and the aggregates.
struct StatsSpec {
  std::vector<Aggregate> aggregates;
  // Groups by event time, in intervals of whole milliseconds.
  std::optional<Duration> interval = std::nullopt;
  std::vector<std::string> by = {};
  // Ignore the rows that have none of the fields of `by`.
  bool skips_missing = false;
};

struct SortSpec {
  // The number of rows without a `limit`.
  static constexpr std::uint64_t kDefaultRows = 1'000;

  struct Key {
    std::string field;
    bool descending = false;
  };
  std::vector<Key> keys;
  // The number of rows that a later `limit` needs.
  std::optional<std::uint64_t> limit = std::nullopt;
};

// The output columns are count, first, last, pattern and query.
struct PatternsSpec {
  std::string source = "msg";
};

struct StageSpec {
  using Operation = std::variant<ParseSpec, WhereSpec, KeepFieldsSpec, DropFieldsSpec, LimitSpec,
                                 StatsSpec, SortSpec, PatternsSpec>;
  // As in the query: "top".
  std::string name;
  Operation operation;
  Columns input;
  Columns output;

  // True if the stage returns nothing until its input has ended.
  [[nodiscard]] bool collects() const {
    return std::holds_alternative<StatsSpec>(operation) ||
           std::holds_alternative<SortSpec>(operation) ||
           std::holds_alternative<PatternsSpec>(operation);
  }
  // True if the stage's result for a row does not depend on other rows.
  [[nodiscard]] bool is_streaming() const {
    return !collects() && !std::holds_alternative<LimitSpec>(operation);
  }
};

}  // namespace lignum::query
