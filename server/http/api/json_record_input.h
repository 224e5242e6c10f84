#pragma once

// JSON input handling for POST /v1/streams/NAME/records. The handler is declared in routes.h.

#include <string_view>

#include "raft/base/function.h"

namespace lignum::server::http {

// Passes each JSON value in `text` to `visit`: the elements of one array, or a sequence of
// top-level values. Returns false on an unterminated value or any other content, or as soon as
// `visit` returns false. The values themselves are not validated.
bool visit_json_items(std::string_view text, const CopyableFunction<bool(std::string_view)>& visit);

}  // namespace lignum::server::http
