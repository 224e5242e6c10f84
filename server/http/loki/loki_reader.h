#pragma once

// Reads the records that a Loki query selects, and converts them into result lines.
//
// The handlers of Loki's query, label and tail endpoints share it. Records are read through a Tail,
// the client's reader over the shards of several streams. The nodes apply the query's filter
// (LokiQuery::query), and may omit lines that its stages reject. The stages of a log query, such as
// `| json`, run here in any case.

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/logql/logql.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/exchange.h"
#include "server/http/loki/parameters.h"
#include "server/http/loki/replies.h"

namespace lignum::server::http {

// A range of event times, the timestamps that producers assign. Records store them with millisecond
// precision.
struct LokiRange {
  WallTime start{};
  // Exclusive.
  WallTime end{};
};

// Converts a range of Loki's nanosecond timestamps into the event times that cover it.
[[nodiscard]] LokiRange event_times_of(const TimestampRange& range);

// Parses a LogQL query, and resolves its `stream` conditions against the streams that exist now.
[[nodiscard]] Result<logql::LokiQuery> loki_query(Client& client, std::string_view text,
                                                  net::MemoryMeter& memory);

// Names of the existing streams that a query selects.
[[nodiscard]] Result<std::vector<std::string>> loki_streams(Client& client,
                                                            const logql::LokiQuery& query);

// A field that no record has. Counting by it lists all fields (Counts::other_fields).
inline constexpr std::string_view kNoField = "__name__";

// Runs the stages of the query. Returns nothing if the line does not match, or if `memory` has
// refused a charge.
[[nodiscard]] std::optional<LokiLine> loki_line(const logql::LokiQuery& query,
                                                const ReadRecord& record, net::MemoryMeter& memory);

// Reads records for one request, and collects warnings about missing data. Used by the request's
// thread; every method blocks.
class LokiReader {
 public:
  // The arguments must outlive the reader. Its methods fail once `memory` has refused a charge.
  LokiReader(Client& client, Exchange& exchange, net::MemoryMeter& memory)
      : client_(client), exchange_(exchange), memory_(memory) {}

  // Reads the header X-Lignum-Partial. The caller must then answer with reply(), which names the
  // missing shards. kInvalidArgument unless it is absent, true or false.
  [[nodiscard]] Result<void> offer_partial();

  // Which lines to return, and in which order.
  struct Selection {
    TimestampRange range;
    // Newest first.
    bool backward = true;
    std::optional<std::uint64_t> limit = std::nullopt;
    // Leaves out the records for which it returns false.
    std::function<bool(const ReadRecord&)> filter = {};
  };
  // Passes the matching lines to `visit` in the order of their timestamps, until it returns false.
  [[nodiscard]] Result<void> each_line(const logql::LokiQuery& query, const Selection& selection,
                                       const std::function<bool(LokiLine)>& visit);
  // Returns the first `selection.limit` lines that are at least `interval` apart. They and their
  // reply are charged until the request ends.
  [[nodiscard]] Result<std::vector<LokiLine>> lines(const logql::LokiQuery& query,
                                                    Selection selection, TimeNs interval = 0);
  // Has the nodes aggregate the records that match LokiQuery::query. `visit` receives their Counts,
  // and the records that they have left to the caller.
  [[nodiscard]] Result<void> aggregate(const logql::LokiQuery& query, const LokiRange& range,
                                       const CountBy& by,
                                       const std::function<Result<void>(const Tail::Item&)>& visit);
  // Counts the matching records on the nodes, without running the query's stages.
  [[nodiscard]] Result<void> each_count(const logql::LokiQuery& query, const TimestampRange& range,
                                        const CountBy& by,
                                        const std::function<void(const Counts&)>& visit);

  // Returns the HTTP reply: `body` with warnings() added, or the error in Loki's format.
  [[nodiscard]] Reply reply(Result<std::string> body);

  [[nodiscard]] Client& client() { return client_; }
  [[nodiscard]] Exchange& exchange() { return exchange_; }
  [[nodiscard]] net::MemoryMeter& memory() { return memory_; }
  // Warnings about incomplete results, including one for each of gaps().
  [[nodiscard]] std::set<std::string>& warnings() { return warnings_; }
  // The ranges of lost or corrupt records encountered.
  [[nodiscard]] const std::vector<Gap>& gaps() const { return gaps_; }

 private:
  // kUnavailable if the exchange closes first.
  [[nodiscard]] Result<void> drain(Tail& tail, const std::function<bool(const Tail::Item&)>& visit);

  Client& client_;
  Exchange& exchange_;
  net::MemoryMeter& memory_;
  std::set<std::string> warnings_;
  std::vector<Gap> gaps_;
  std::shared_ptr<MissingShards> missing_shards_;
};

}  // namespace lignum::server::http
