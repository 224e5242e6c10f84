#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "storage/query/query.h"

namespace lignum {

// Says that no counted record has the field of `count --by`, and what to write instead. `others`
// are the fields that the count has seen. Reads like search_hint(), to learn the members of
// messages.
[[nodiscard]] std::string count_by_hint(Client& client, const TailOptions& where,
                                        std::string_view name,
                                        std::set<std::string, std::less<>> others);

// Says why a search finds nothing, or not what it looks like: no record has one of the fields in
// `asked`, or several values are written as one. Nothing if there is no such reason.
//
// Looks at the newest records of `where`, of which only the streams and the shard count. Blocks
// until they are read, for two seconds at most.
[[nodiscard]] std::optional<std::string> search_hint(Client& client, const TailOptions& where,
                                                     std::vector<query::QueriedField> requested);

}  // namespace lignum
