// Compares random pipelines with a naive reference that holds all rows in maps, and merged partial
// states with a single pass.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <numeric>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/random.h"
#include "storage/query/pipeline/pipeline.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query::random_pipeline_test {
namespace {

using Cell = std::optional<std::string>;

struct ModelRow {
  std::map<std::string, std::string> cells;
  // Orders ties.
  std::size_t position = 0;

  [[nodiscard]] Cell operator[](const std::string& name) const {
    return cells.contains(name) ? Cell(cells.at(name)) : std::nullopt;
  }
};

std::optional<double> model_number(const Cell& cell) {
  if (!cell || cell->find_first_not_of("-.0123456789") != std::string::npos) return std::nullopt;
  return std::stod(*cell);
}

// Generates a pipeline, and applies each stage to the model as it is chosen.
class PipelineModel {
 public:
  explicit PipelineModel(std::uint64_t seed) : random_(seed) {
    for (std::uint64_t i = random_.below(60); i > 0; --i) add_record();
    for (std::uint64_t i = 1 + random_.below(4); i > 0 && !is_final_; --i) add_stage();
    keep(names_);
  }

  [[nodiscard]] const std::string& text() const { return text_; }
  [[nodiscard]] const std::vector<TestRecord>& records() const { return records_; }
  [[nodiscard]] std::vector<std::string> rows() const {
    std::vector<std::string> lines;
    for (const ModelRow& row : rows_) {
      std::vector<std::string> cells;
      cells.reserve(names_.size());
      for (const std::string& name : names_) cells.push_back(row[name].value_or("-"));
      lines.push_back(fmt::format("{}", fmt::join(cells, "|")));
    }
    return lines;
  }

 private:
  using Names = std::vector<std::string>;

  template <class Range>
  auto pick(const Range& range) {
    return range.at(random_.below(range.size()));
  }

  Names pick_names() {
    const std::set<std::string> names = {pick(names_), pick(names_)};
    return {names.begin(), names.end()};
  }

  // The values are spread over fields, JSON members and logfmt pairs.
  void add_record() {
    constexpr auto kValues =
        std::to_array<std::string_view>({"1", "2", "2.5", "10", "-4", "x", "y", "x_7", "y_x"});
    const bool is_json = random_.chance(1, 2);
    TestRecord& record = records_.emplace_back();
    ModelRow row{.cells = {}, .position = rows_.size()};
    Names pairs;
    for (const std::string& name : names_) {
      if (random_.chance(1, 5)) continue;
      const std::string& value = row.cells[name] = pick(kValues);
      if (random_.chance(1, 2)) {
        record.fields.emplace_back(name, value);
      } else {
        pairs.push_back(is_json ? fmt::format(R"("{}":"{}")", name, value)
                                : fmt::format("{}={}", name, value));
      }
    }
    record.message = is_json ? fmt::format("{{{}}}", fmt::join(pairs, ","))
                             : fmt::format("{}", fmt::join(pairs, " "));
    rows_.push_back(std::move(row));
  }

  void add_stage() {
    switch (random_.below(9)) {
      case 0:
        return extract();
      case 1:
        // The pairs and members are visible even without these stages.
        if (!is_table_) text_ += random_.chance(1, 2) ? " | json" : " | logfmt";
        return;
      case 2:
        return where();
      case 3:
        return keep(pick_names());
      case 4:
        return sort();
      case 5: {
        const std::size_t rows = random_.below(30);
        text_ += fmt::format(" | limit {}", rows);
        return rows_.resize(std::min(rows, rows_.size()));
      }
      case 6:
        return top_or_uniq();
      default:
        return stats();
    }
  }

  std::string new_name() { return fmt::format("n{}", ++created_); }

  void extract() {
    const std::string source = pick(names_);
    const std::string name = new_name();
    text_ += random_.chance(1, 2)
                 ? fmt::format(R"( | extract "_<{}>" from {})", name, source)
                 : fmt::format(R"x( | regexp "_(?P<{}>.*)" from {})x", name, source);
    names_.push_back(name);
    for (ModelRow& row : rows_) {
      const std::string text = row[source].value_or("");
      if (text.contains('_')) row.cells[name] = text.substr(text.find('_') + 1);
    }
  }

  void where() {
    const std::string name = pick(names_);
    const bool negates = random_.chance(1, 2);
    const bool compares = random_.chance(1, 2);
    text_ += fmt::format(R"( | where {}"{}"{})", negates ? "-" : "", name, compares ? ">=2" : "=x");
    std::erase_if(rows_, [&](const ModelRow& row) {
      return negates == (compares ? model_number(row[name]) >= 2.0 : row[name] == "x");
    });
  }

  void keep(Names names) {
    text_ += fmt::format(" | fields {}", fmt::join(names, ", "));
    names_ = std::move(names);
    is_table_ = true;
  }

  void sort() {
    const Names names = pick_names();
    const bool descends = random_.chance(1, 2);
    text_ += fmt::format(" | sort {}{}", descends ? "-" : "", fmt::join(names, ", "));
    std::ranges::sort(rows_, [&](const ModelRow& left, const ModelRow& right) {
      for (const std::string& name : names) {
        const auto key = [&](const ModelRow& row) {
          return std::tuple(!row[name], !model_number(row[name]), model_number(row[name]),
                            model_number(row[name]) ? std::nullopt : row[name]);
        };
        const auto a = key(left);
        const auto b = key(right);
        if (a == b) continue;
        const bool same_kind = get<0>(a) == get<0>(b) && get<1>(a) == get<1>(b);
        return same_kind && descends && name == names.front() ? b < a : a < b;
      }
      return left.position < right.position;
    });
  }

  // Replaces the rows by their groups, the largest first, and returns the members of each.
  std::vector<std::vector<ModelRow>> group_by(const Names& names) {
    std::map<std::vector<Cell>, std::vector<ModelRow>> groups;
    if (names.empty()) groups.emplace();
    for (const ModelRow& row : rows_) {
      std::vector<Cell> key;
      key.reserve(names.size());
      for (const std::string& name : names) key.push_back(row[name]);
      groups[key].push_back(row);
    }
    std::multimap<std::size_t, std::vector<ModelRow>> by_size;
    for (auto& [key, members] : groups) by_size.emplace(~members.size(), members);
    rows_.clear();
    std::vector<std::vector<ModelRow>> result;
    for (const auto& [size, members] : by_size) {
      ModelRow row{.cells = {}, .position = rows_.size()};
      for (const std::string& name : names) {
        if (const Cell cell = members.front()[name]) row.cells[name] = *cell;
      }
      rows_.push_back(std::move(row));
      result.push_back(members);
    }
    names_ = names;
    is_table_ = true;
    return result;
  }

  void top_or_uniq() {
    const Names names = pick_names();
    std::erase_if(rows_,
                  [&](const ModelRow& row) { return !row[names.front()] && !row[names.back()]; });
    const auto groups = group_by(names);
    if (random_.chance(1, 2) || std::ranges::find(names, "count") != names.end()) {
      text_ += fmt::format(" | uniq {}", fmt::join(names, ", "));
      return;
    }
    text_ += fmt::format(" | top 4 {}", fmt::join(names, ", "));
    names_.emplace_back("count");
    rows_.resize(std::min<std::size_t>(rows_.size(), 4));
    for (ModelRow& row : rows_) row.cells["count"] = std::to_string(groups[row.position].size());
  }

  void stats() {
    constexpr auto kFunctions = std::to_array<std::string_view>(
        {"count", "count_uniq", "sum", "avg", "min", "max", "p50", "p90"});
    const Names fields = {pick(names_), pick(names_)};
    const Names by = random_.chance(1, 4) ? Names() : pick_names();
    const auto groups = group_by(by);
    Names calls;
    for (const std::string& field : fields) {
      const std::string_view function = pick(kFunctions);
      const std::string name = names_.emplace_back(new_name());
      calls.push_back(fmt::format("{}({}) as {}", function, field, name));
      for (ModelRow& row : rows_) {
        if (const Cell cell = aggregate(function, field, groups[row.position]))
          row.cells[name] = *cell;
      }
      // A second aggregation would round the many digits of an average.
      if (function == "avg") is_final_ = true;
    }
    text_ += fmt::format(" | stats {}{}{}", fmt::join(calls, ", "), by.empty() ? "" : " by ",
                         fmt::join(by, ", "));
  }

  static Cell aggregate(std::string_view function, const std::string& field,
                        const std::vector<ModelRow>& members) {
    Names values;
    std::vector<double> numbers;
    for (const ModelRow& member : members) {
      if (const Cell cell = member[field]) values.push_back(*cell);
      if (const auto number = model_number(member[field])) numbers.push_back(*number);
    }
    if (function == "count") return std::to_string(values.size());
    if (function == "count_uniq")
      return std::to_string(std::set(values.begin(), values.end()).size());
    if (numbers.empty()) return std::nullopt;
    std::ranges::sort(numbers);
    const double sum = std::accumulate(numbers.begin(), numbers.end(), 0.0);
    if (function == "sum") return fmt::format("{}", sum);
    if (function == "avg") return fmt::format("{:.15g}", sum / static_cast<double>(numbers.size()));
    if (function == "min") return fmt::format("{}", numbers.front());
    if (function == "max") return fmt::format("{}", numbers.back());
    const std::size_t percent = function == "p50" ? 50 : 90;
    return fmt::format("{}", numbers[(numbers.size() * percent + 99) / 100 - 1]);
  }

  Random random_;
  std::string text_;
  std::vector<TestRecord> records_;
  // The fields that stages may name, and the expected rows.
  Names names_ = {"a", "b", "c"};
  std::vector<ModelRow> rows_;
  bool is_table_ = false;
  bool is_final_ = false;
  int created_ = 0;
};

TEST(RandomPipeline, EqualsNaiveReferenceAlsoAfterMerging) {
  int merged = 0;
  for (std::uint64_t seed = 0; seed < 1'500; ++seed) {
    const PipelineModel model(seed);
    SCOPED_TRACE(fmt::format("seed {}: {}", seed, model.text()));
    const auto single = run_pipeline(model.text(), model.records());
    ASSERT_TRUE(single) << single.error().message();
    ASSERT_EQ(single->rows, model.rows());
    ASSERT_TRUE(single->report.warnings.empty());
    if (!Pipeline::parse(model.text())->is_mergeable()) continue;
    ++merged;
    const auto parts = run_pipeline(model.text(), model.records(), {}, 2 + seed % 4);
    ASSERT_TRUE(parts) << parts.error().message();
    ASSERT_EQ(parts->rows, single->rows);
    ASSERT_EQ(parts->report.hints, single->report.hints);
    ASSERT_EQ(parts->report.missing_fields, single->report.missing_fields);
  }
  EXPECT_GT(merged, 500);
}

}  // namespace
}  // namespace lignum::query::random_pipeline_test
