#pragma once

// The records that a request of Loki's API selects, and the lines that it gets for them.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/exchange.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/loki_replies.h"
#include "server/http/loki_parameters.h"

namespace lignum::server::http {

// Event times, which records have in whole milliseconds.
struct LokiRange {
  TimeUs start = 0;
  // Exclusive.
  TimeUs end = 0;
};

// Returns the event times of all lines with these timestamps.
[[nodiscard]] LokiRange event_times_of(const TimestampRange& range);

// read_logql(), for the streams that exist now.
[[nodiscard]] Result<LokiQuery> loki_query(Client& client, std::string_view text);

// Names of the existing streams that a query selects.
[[nodiscard]] Result<std::vector<std::string>> loki_streams(Client& client, const LokiQuery& query);

// No record has such a field. So to count by it lists all fields (Counts::other_fields).
inline constexpr std::string_view kNoField = "__name__";

struct LokiReading {
  // As TailOptions::count.
  std::optional<CountBy> count = std::nullopt;
};
// Opens a tail of the records that match, in the order of their appends, without the stages of the
// query. Null if the query selects no stream.
[[nodiscard]] Result<std::unique_ptr<Tail>> open_loki_tail(Client& client, const LokiQuery& query,
                                                           const LokiRange& range,
                                                           LokiReading reading);

// Runs the stages of the query. Returns nothing if the line does not match.
[[nodiscard]] std::optional<LokiLine> loki_line(const LokiQuery& query, const ReadRecord& record);
// The size of its text and labels.
[[nodiscard]] std::size_t loki_line_bytes(const LokiLine& line);

// Reads for one request, and collects what its reply has to say about missing data. Used by the
// thread of the request; every method blocks.
class LokiReader {
 public:
  // Both outlive it.
  LokiReader(Client& client, Exchange& exchange) : client_(client), exchange_(exchange) {}

  struct Selection {
    TimestampRange range;
    // The newest first.
    bool backward = true;
    std::optional<std::uint64_t> limit = std::nullopt;
    // Leaves out the records for which it returns false.
    std::function<bool(const ReadRecord&)> filter = {};
  };
  // Passes the matching lines to `visit` in the order of their timestamps, until it returns false.
  [[nodiscard]] Result<void> each_line(const LokiQuery& query, const Selection& selection,
                                       const std::function<bool(LokiLine)>& visit);
  // Returns the first `selection.limit` lines that are at least `interval` apart. Stops with a
  // warning when they exceed 64 MiB.
  [[nodiscard]] Result<std::vector<LokiLine>> lines(const LokiQuery& query, Selection selection,
                                                    TimeNs interval = 0);
  // Has the nodes count the records that match, without the stages of the query.
  [[nodiscard]] Result<void> each_count(const LokiQuery& query, const TimestampRange& range,
                                        const CountBy& by,
                                        const std::function<void(const Counts&)>& visit);

  // The reply with the warnings, or with the error.
  [[nodiscard]] Reply reply(Result<std::string> body);

  [[nodiscard]] Client& client() { return client_; }
  [[nodiscard]] Exchange& exchange() { return exchange_; }
  // Sentences about what the answer lacks, including one for each of gaps().
  [[nodiscard]] std::set<std::string>& warnings() { return warnings_; }
  // The lost or damaged records that were met.
  [[nodiscard]] const std::vector<Gap>& gaps() const { return gaps_; }

 private:
  // kUnavailable if the exchange closes first.
  [[nodiscard]] Result<void> drain(Tail& tail, const std::function<bool(const Tail::Item&)>& visit);

  Client& client_;
  Exchange& exchange_;
  std::set<std::string> warnings_;
  std::vector<Gap> gaps_;
};

}  // namespace lignum::server::http
