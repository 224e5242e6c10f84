#pragma once

// The stages that assign or rewrite fields: set, rename, math and mask.

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/types.h"
#include "storage/query/pipeline/row_operator.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

// `stage` must hold a SetSpec, RenameSpec, MathSpec or MaskSpec.
[[nodiscard]] std::unique_ptr<RowOperator> make_edit_stage(const StageSpec& stage);

// Returns the level's name, or the time in RFC 3339, that assigning `text` to `level` or `_time`
// sets, or nothing if it cannot be parsed. A time without a zone is UTC, and one without a year is
// at most a day after `event_time`.
[[nodiscard]] std::optional<std::string> attribute_text(std::string_view target,
                                                        std::string_view text, TimeMs event_time);

}  // namespace lignum::query
