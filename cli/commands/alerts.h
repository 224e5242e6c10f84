#pragma once

// The part of `logctl alerts` that `logctl apply` also uses.

#include <boost/json/value.hpp>
#include <string_view>

#include "cli/config/session.h"

namespace lignum::cli {

// Prints a hint after `label` if the query of a rule names a field that the newest records of its
// streams lack. Blocks like search_hint(), and ignores errors.
void print_field_hint(Session& session, const boost::json::value& rule,
                      std::string_view label = "hint");

}  // namespace lignum::cli
