#pragma once

// Reads the records that a LogQL query selects, and converts them into result lines.
//
// The handlers of Loki's API and `logctl read` share it. Records are read through a Tail, the
// client's reader over the shards of several streams, so the permissions are those of the client.
// The nodes apply the query's filter (LokiQuery::query), and may omit lines that its stages reject.
// The stages of a log query, such as `| json`, run here in any case.

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/logql/logql.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::logql {

// Nanoseconds since the epoch.
using TimeNs = std::int64_t;

// The timestamps [start, end).
struct TimestampRange {
  TimeNs start = 0;
  TimeNs end = 0;
};

// Front ends clamp times to this many seconds around 1970, which are the years 1827 to 2112, so
// that the difference of two TimeNs fits into 64 bits.
inline constexpr std::int64_t kTimestampSecondsMax = 4'500'000'000;

// One line of a query result, with its labels.
struct LokiLine {
  // In nanoseconds since 1970.
  std::int64_t time = 0;
  LokiRow row;
};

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
// Here and below, `missing` is as for streams_to_search().
[[nodiscard]] Result<LokiQuery> loki_query(Client& client, std::string_view text,
                                           net::MemoryMeter& memory, MissingShards* missing);

// Returns the names of the existing streams that the user may read.
[[nodiscard]] Result<std::vector<std::string>> readable_streams(Client& client,
                                                                MissingShards* missing);

// Returns those of them that a query selects.
[[nodiscard]] Result<std::vector<std::string>> loki_streams(Client& client, const LokiQuery& query,
                                                            MissingShards* missing);

// Applies LokiQuery::check_streams() to the streams that the user may read.
[[nodiscard]] Result<void> require_streams(Client& client, const LokiQuery& query,
                                           MissingShards* missing);

// Runs the stages of the query. Returns nothing if the line does not match, or if `memory` has
// refused a charge.
[[nodiscard]] std::optional<LokiLine> loki_line(const LokiQuery& query, const ReadRecord& record,
                                                net::MemoryMeter& memory);

// Runs queries for one request or command. Used by one thread; every method blocks.
class QueryRunner {
 public:
  struct Options {
    // The wall clock. It affects only the cost of ordering lines.
    WallTime now{};
    // Sees every item that a tail returns, including gaps, which are otherwise skipped. An idle
    // tail returns one four times per second. An error ends the query.
    CopyableFunction<Result<void>(const Tail::Item&)> observe;
  };
  // `client` and `memory` must outlive the runner. Its methods fail once `memory` has refused a
  // charge.
  QueryRunner(Client& client, net::MemoryMeter& memory, Options options)
      : client_(client), memory_(memory), options_(std::move(options)) {}

  // Sets TailOptions::missing_shards for all further queries.
  void set_missing_shards(std::shared_ptr<MissingShards> shards) {
    missing_shards_ = std::move(shards);
  }
  [[nodiscard]] MissingShards* missing_shards() const { return missing_shards_.get(); }
  [[nodiscard]] std::optional<std::string> partial_warning() const {
    return missing_shards_ ? missing_shards_->warning() : std::nullopt;
  }

  // Which lines to return, and in which order.
  struct Selection {
    TimestampRange range;
    // Newest first.
    bool backward = true;
    std::optional<std::uint64_t> limit = std::nullopt;
    // Leaves out the records for which it returns false.
    CopyableFunction<bool(const ReadRecord&)> filter = {};
  };
  // Receives a line, and the record that it was made from.
  using LineVisitor = CopyableFunction<bool(LokiLine, const ReadRecord&)>;
  // Passes the matching lines to `visit` in the order of their timestamps, until it returns false.
  [[nodiscard]] Result<void> each_line(const LokiQuery& query, const Selection& selection,
                                       const LineVisitor& visit);
  // Has the nodes aggregate the records that match LokiQuery::query. `visit` receives their Counts,
  // and the records that they have left to the caller.
  [[nodiscard]] Result<void> aggregate(
      const LokiQuery& query, const LokiRange& range, const CountBy& by,
      const CopyableFunction<Result<void>(const Tail::Item&)>& visit);
  // Counts the matching records on the nodes, without running the query's stages.
  [[nodiscard]] Result<void> each_count(const LokiQuery& query, const TimestampRange& range,
                                        const CountBy& by,
                                        const CopyableFunction<void(const Counts&)>& visit);

  [[nodiscard]] Client& client() { return client_; }
  [[nodiscard]] net::MemoryMeter& memory() { return memory_; }

 private:
  [[nodiscard]] Result<void> drain(Tail& tail,
                                   const CopyableFunction<bool(const Tail::Item&)>& visit);

  Client& client_;
  net::MemoryMeter& memory_;
  const Options options_;
  std::shared_ptr<MissingShards> missing_shards_;
};

}  // namespace lignum::logql
