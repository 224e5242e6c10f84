#pragma once

// Tells from cursors how far a search has come.

#include <cstdint>
#include <optional>
#include <string_view>

namespace lignum::net {

// Returns the percentage of the records between the cursors `begin` and `end` that precede the
// cursor `now`. Only shards with an offset in all three count. Nullopt if those have no records.
[[nodiscard]] std::optional<std::uint64_t> percent_searched(std::string_view begin,
                                                            std::string_view now,
                                                            std::string_view end);

}  // namespace lignum::net
