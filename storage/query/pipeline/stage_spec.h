#pragma once

// The parsed stages of a pipeline (docs/pipelines.md). A spec describes a stage and holds no state;
// stage.h creates the running stage from it. Specs are immutable and may be shared by threads.
//
// A stage receives and returns *rows*. At first the rows are log records. After `fields`, `stats`,
// `top`, `uniq` or `patterns` they are the rows of a *table*, whose columns are known in advance.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/time.h"
#include "storage/format/feature_level.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/mask.h"
#include "storage/query/query.h"
#include "storage/text/measure.h"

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
  // The result of first() or last(). It is text, but an alert rule may use it as its number.
  bool may_be_number = false;

  [[nodiscard]] bool is_time() const { return type == Type::kTime || type == Type::kSeconds; }
};
// The columns of a table. Empty if the rows are records.
using Columns = std::vector<Column>;

// `extract`, `regexp`, `json`, `logfmt` and `parse`: sets fields from the text of the field
// `source`.
struct ParseSpec {
  struct Json {};
  struct Logfmt {};
  // The formats of storage/parse/line_format.h. Unlike the others, it replaces no field.
  struct KnownFormat {};
  using Regexp = std::shared_ptr<const re2::RE2>;
  using Format = std::variant<Json, Logfmt, CapturePattern, Regexp, KnownFormat>;

  Format format;
  std::string source = "msg";
};

// A field whose values are used as numbers: ms, duration(took) or bytes(size).
struct Operand {
  std::string field;
  MeasureUnit unit = MeasureUnit::kNone;
  // The field is _time or a time column. Its numbers are milliseconds since 1970.
  bool is_time = false;

  friend bool operator==(const Operand&, const Operand&) = default;
};

// `set a=1 if (QUERY)`.
struct SetSpec {
  std::string target;
  std::string value;
  std::optional<Query> condition = std::nullopt;
};

// `rename a as b`. A list becomes one stage for each pair.
struct RenameSpec {
  std::string source;
  std::string target;
};

// `math 100 * bad / all as percent`.
struct MathSpec {
  struct Step {
    enum class Kind : std::uint8_t {
      kConstant,  // pushes `number`
      kOperand,   // pushes the value of operands[index]
      kBinary,    // applies `sign`, one of + - * / %, to the two values on top
      kAbs,
      kRound,  // to multiples of 1 / `number`
    };
    Kind kind = Kind::kConstant;
    char sign = 0;
    double number = 0;
    std::size_t index = 0;
  };
  // The expression in postfix order.
  std::vector<Step> steps;
  std::vector<Operand> operands;
  std::string target;
};

// `mask "PATTERN"`.
struct MaskSpec {
  std::shared_ptr<const Mask> mask;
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
  enum class Function : std::uint8_t {
    kCount,
    kCountUniq,
    kSum,
    kAvg,
    kMin,
    kMax,
    kPercentile,
    kFirst,
    kLast
  };
  Function function = Function::kCount;
  // Absent only in count().
  std::optional<Operand> operand = std::nullopt;
  // For kPercentile: from 0 to 100.
  double percent = 0;
  // The function sees only the rows that match.
  std::optional<Query> condition = std::nullopt;

  // True if the result is the number of rows in the group.
  [[nodiscard]] bool counts_all_rows() const { return !operand && !condition; }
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

// The output columns are count, level, first, last, pattern and query.
struct PatternsSpec {
  std::string source = "msg";
  // Adds the column trend, which counts by event time in these intervals of whole milliseconds.
  std::optional<Duration> interval = std::nullopt;
};

struct StageSpec {
  using Operation =
      std::variant<ParseSpec, WhereSpec, KeepFieldsSpec, DropFieldsSpec, LimitSpec, StatsSpec,
                   SortSpec, PatternsSpec, SetSpec, RenameSpec, MathSpec, MaskSpec>;
  // As in the query: "top".
  std::string name;
  Operation operation;
  Columns input;
  Columns output;
  // The level from which all nodes can parse the stage.
  FeatureLevel feature_level = kFirstFeatureLevel;
  // The byte position of its '|' in the text that was parsed.
  std::size_t position = 0;
  // The stage comes from Pipeline::parse_rule(), and receives one record at a time.
  bool is_in_rule = false;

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
  // True if the stage returns exactly one record for each record.
  [[nodiscard]] bool edits_records() const {
    return is_streaming() && output.empty() && !std::holds_alternative<WhereSpec>(operation);
  }
};

}  // namespace lignum::query
