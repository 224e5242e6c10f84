#include "cli/output/table_printer.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/output/record_printer.h"
#include "net/client/logger/log_formatter.h"
#include "storage/format/decoded_record.h"
#include "storage/parse/line_parser.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/pipeline/row_json.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/statistic_format.h"
#include "storage/text/encoding.h"
#include "storage/text/table_layout.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

using query::Column;

query::Columns without_details(query::Columns columns) {
  std::erase_if(columns, [](const Column& column) { return column.is_detail; });
  return columns;
}

std::vector<Alignment> alignments_of(const query::Columns& columns) {
  std::vector<Alignment> alignments;
  std::ranges::transform(columns, std::back_inserter(alignments), [](const Column& column) {
    return column.type == Column::Type::kNumber ? Alignment::kRight : Alignment::kLeft;
  });
  return alignments;
}

// Keeps a cell within its line and its column.
std::string single_line(std::string_view text) {
  std::string line;
  for (const char c : text) {
    if (c == '\t' || c == '\n' || c == '\r') {
      append_json_escape(c, line, JsonStyle::kLogLine);
    } else {
      line += c;
    }
  }
  return line;
}

// Escapes invalid text as -o json does.
std::string as_utf8(std::string_view text) {
  return is_utf8(text) ? std::string(text) : visible(text);
}

// "2026-11-23 10:00:00.123", or RFC 3339 for short-iso.
std::string readable_time(std::string_view cell, Column::Type type, const PrintOptions& options) {
  const auto time = parse_calendar_time(cell);
  if (!time) return std::string(cell);
  std::string text = rfc3339(*time, options.zone);
  if (options.format == OutputFormat::kShortIso) return text;
  text[text.find('T')] = ' ';
  constexpr std::size_t kFractionBytes = 4;
  return text.substr(0, text.find('.') + (type == Column::Type::kSeconds ? 0 : kFractionBytes));
}

std::string readable_cell(std::optional<std::string_view> cell, const Column& column,
                          const PrintOptions& options) {
  const Column::Type type = column.type;
  if (!cell) return type == Column::Type::kText ? "(none)" : "-";
  if (type == Column::Type::kText) return visible(single_line(storage::without_colors(*cell)));
  if (type != Column::Type::kNumber) return readable_time(*cell, type, options);
  return query::statistic_text(query::number_in(*cell).value_or(0), column.may_round);
}

}  // namespace

TablePrinter::TablePrinter(query::Columns columns, const PrintOptions& options)
    : options_(options),
      is_aligned_(options.format == OutputFormat::kShort ||
                  options.format == OutputFormat::kShortIso),
      columns_(is_aligned_ ? without_details(std::move(columns)) : std::move(columns)),
      layout_(alignments_of(columns_)) {}

void TablePrinter::add(const ReadRecord& row) {
  if (!is_aligned_) {
    text_ += unaligned_text(row);
    bytes_ = text_.size();
    return;
  }
  if (!std::exchange(has_header_, true)) {
    std::vector<std::string>& header = rows_.emplace_back();
    for (const Column& column : columns_) header.push_back(visible(single_line(column.name)));
  }
  for (const std::string& cell : rows_.emplace_back(aligned_cells(row))) {
    bytes_ += sizeof(std::string) + cell.size();
  }
}

std::string TablePrinter::take() {
  bytes_ = 0;
  return is_aligned_ ? layout_.format(std::exchange(rows_, {})) : std::exchange(text_, {});
}

std::vector<std::string> TablePrinter::aligned_cells(const ReadRecord& row) const {
  std::vector<std::string> cells;
  for (const Column& column : columns_) {
    std::string cell = readable_cell(query::cell_of(column.name, row), column, options_);
    // A long last cell does not move other columns.
    cells.push_back(&column == &columns_.back() ? std::move(cell)
                                                : shortened_cell(std::move(cell)));
  }
  return cells;
}

std::string TablePrinter::unaligned_text(const ReadRecord& row) const {
  const OutputFormat format = options_.format;
  std::vector<std::string> parts;
  if (format == OutputFormat::kJson || format == OutputFormat::kJsonPretty) {
    parts = query::json_members(columns_, row, format == OutputFormat::kJson ? ":" : ": ");
  }
  for (const Column& column : columns_) {
    const std::optional<std::string_view> cell = query::cell_of(column.name, row);
    if (format == OutputFormat::kCat) {
      parts.push_back(single_line(cell.value_or("")));
    } else if (format == OutputFormat::kRaw) {
      parts.emplace_back(cell.value_or(""));
    } else if (cell && format == OutputFormat::kVerbose) {
      parts.push_back(fmt::format("{} = {}", as_utf8(column.name), as_utf8(single_line(*cell))));
    } else if (cell && format == OutputFormat::kLogfmt) {
      net::add_logfmt_pair(column.name, as_utf8(*cell), parts.emplace_back());
      parts.back().erase(0, 1);
    }
  }
  if (format == OutputFormat::kJson) return fmt::format("{{{}}}\n", fmt::join(parts, ","));
  if (format == OutputFormat::kJsonPretty) {
    return fmt::format("{{\n  {}\n}}\n", fmt::join(parts, ",\n  "));
  }
  if (options_.escaping == Escaping::kVisible && format != OutputFormat::kRaw) {
    for (std::string& part : parts) part = visible(storage::without_colors(part));
  }
  if (format == OutputFormat::kVerbose) return fmt::format("{}\n\n", fmt::join(parts, "\n"));
  return fmt::format("{}\n", fmt::join(parts, format == OutputFormat::kLogfmt ? " " : "\t"));
}

}  // namespace lignum::cli
