#pragma once

// Formats the table rows of a pipeline (field_reader.h) as JSON.

#include <string>
#include <string_view>
#include <vector>

#include "storage/format/decoded_record.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

// Returns one member of a JSON object for each column, such as "count":7, with `colon` between name
// and value. An absent cell is null. Text that is not UTF-8 is escaped with visible(). Pure.
[[nodiscard]] std::vector<std::string> json_members(const Columns& columns, const ReadRecord& row,
                                                    std::string_view colon = ":");

}  // namespace lignum::query
