#pragma once

#include <functional>
#include <string_view>

namespace lignum::server::http {

// Passes the values of JSON text to `visit`: the elements of one array, or values one after the
// other. Returns false if a value does not end, if there is anything else, or as soon as `visit`
// returns false. The values themselves are not checked.
bool visit_json_items(std::string_view text, const std::function<bool(std::string_view)>& visit);

}  // namespace lignum::server::http
