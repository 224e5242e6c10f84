#pragma once

// The labels that LogQL sees inside a field that contains a JSON object. If the field `kubernetes`
// is {"pod":{"name":"web"}}, the label kubernetes_pod_name is "web". As with Loki's `json` stage,
// arrays and nulls yield no label, and numbers stay as they are written. The functions are pure.

#include <string_view>

#include "raft/base/function_ref.h"

namespace lignum::query {

// Calls `accept` for the members in `text` until it returns true, and returns whether it did. A
// suffix, such as "_pod_name", completes the label of the field. The views are valid during the
// call. There are no members unless JsonScanner accepts the whole text as an object.
bool any_member_label(std::string_view text,
                      FunctionRef<bool(std::string_view suffix, std::string_view value)> accept);

// No member receives such a label. Otherwise a writer could forge __tenant_id__ with an object.
[[nodiscard]] inline bool is_reserved_label(std::string_view label) {
  return label.starts_with("__");
}

// Returns the suffix that a member of the field `field` needs to have `label`, or an empty view if
// none can. The result points into `label`.
[[nodiscard]] std::string_view member_suffix(std::string_view label, std::string_view field);

}  // namespace lignum::query
