#pragma once

// Formats the access rules of a user, for `logctl users` and `logctl login`.

#include <string>
#include <vector>

#include "net/client/client.h"

namespace lignum::cli {

// Returns the rights and the stream patterns that they apply to, such as "read app-*, web; write
// app", or "-" if there are no rules.
[[nodiscard]] std::string print_rules(const std::vector<AccessRule>& rules);

}  // namespace lignum::cli
