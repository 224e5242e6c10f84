#pragma once

// Hints for users whose search or count refers to fields that the records do not have. `logctl` and
// the HTTP API show them with the result.

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "storage/query/query.h"

namespace lignum {

// Returns a hint that no counted record has the field given to `logctl count --by`, with suggested
// alternatives. `others` are the fields that the count has seen. Samples records like search_hint()
// to discover the members of structured messages.
[[nodiscard]] std::string count_by_hint(Client& client, const TailOptions& where,
                                        std::string_view name,
                                        std::set<std::string, std::less<>> others);

// Explains why a search matches nothing or not what the user intended: no record has one of the
// `requested` fields, or several values were written as one. Returns nothing if neither applies.
//
// Samples the newest records of `where`, using only its streams and shard. Blocks for at most two
// seconds.
[[nodiscard]] std::optional<std::string> search_hint(Client& client, const TailOptions& where,
                                                     std::vector<query::QueriedField> requested);

}  // namespace lignum
