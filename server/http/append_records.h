#pragma once

#include <optional>
#include <string_view>
#include <vector>

namespace lignum::server::http {

// Cuts JSON text into its values: the elements of one array, or values one after the other. Nothing
// if a value does not end, or if there is anything else; the values themselves are not checked.
[[nodiscard]] std::optional<std::vector<std::string_view>> json_items(std::string_view text);

}  // namespace lignum::server::http
