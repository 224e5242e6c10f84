#pragma once

// Matches the pattern of a subscription (KIP-848) against the names of all streams.
//
// The cost is the size of the pattern times the total length of the names, and one user can choose
// both. Compiling and matching therefore run like a search: on a thread of the search pool, in a
// slot of the user's account, and charged to the user's --search-cpu (docs/reference/limits.md).

#include <cstddef>
#include <string>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/router.h"
#include "server/kafka/request_context.h"
#include "server/service/authorization.h"

namespace lignum::server::kafka {

inline constexpr std::size_t kTopicPatternBytesMax = 4096;
// The CPU time for matching one pattern against all streams. A heartbeat waits for the result, and
// the job does not yield its slot meanwhile.
inline constexpr Duration kTopicPatternCpuMax = 2 * kSecond;

struct TopicPatternQuery {
  // In RE2 syntax. As in Kafka, it must match the whole name.
  std::string pattern;
  Router::TablePtr table;
  // Called on a search thread.
  StreamFilter readable;
};

// Fails with kInvalidRegularExpression if the text is too long. Does not compile the pattern.
[[nodiscard]] Checked<void> check_topic_pattern_size(const std::string& pattern);

// Starts an operation of `exchange`. `then` is called on the connection's reactor with the readable
// streams that match, in ascending order and without internal ones. The work stops when the
// connection closes. Errors: kInvalidRegularExpression if the pattern is invalid or too expensive;
// kCoordinatorLoadInProgress, which clients retry, if the user is above a quota or the node is
// overloaded or stopping.
void match_topic_pattern(Exchange& exchange, TopicPatternQuery query,
                         MoveOnlyFunction<void(Checked<std::vector<StreamId>>)> then);

}  // namespace lignum::server::kafka
