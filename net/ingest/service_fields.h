#pragma once

// The fields in which a pushed record gets the name of its service, if that has to be guessed.

#include <string_view>

namespace lignum::ingest {

inline constexpr std::string_view kServiceNameLabel = "service_name";
// For a line that has a service_name of its own. LogQL spells this name as the same label.
inline constexpr std::string_view kServiceNameAlias = "service-name";

}  // namespace lignum::ingest
