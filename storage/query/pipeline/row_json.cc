#include "storage/query/pipeline/row_json.h"

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "storage/format/decoded_record.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::query {

std::vector<std::string> json_members(const Columns& columns, const ReadRecord& row,
                                      std::string_view colon) {
  std::vector<std::string> members;
  for (const Column& column : columns) {
    std::string& member = members.emplace_back();
    append_json(column.name, member);
    member += colon;
    const std::optional<std::string_view> cell = cell_of(column.name, row);
    if (!cell || column.type == Column::Type::kNumber) {
      member += cell.value_or("null");
    } else if (is_utf8(*cell)) {
      append_json(*cell, member);
    } else {
      append_json(visible(*cell), member);
    }
  }
  return members;
}

}  // namespace lignum::query
