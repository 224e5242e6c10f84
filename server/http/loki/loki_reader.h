#pragma once

// Runs LogQL queries for the handlers of Loki's query, label and tail endpoints, within the memory
// and the lifetime of one HTTP request.

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/query_runner.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/exchange.h"

namespace lignum::server::http {

// A field that no record has. Counting by it lists all fields (Counts::other_fields).
inline constexpr std::string_view kNoField = "__name__";

// Reads records for one request, and collects warnings about missing data. Used by the request's
// thread; every method blocks, and fails with kUnavailable if the exchange closes first.
class LokiReader : public logql::QueryRunner {
 public:
  // The arguments must outlive the reader. Its methods fail once `memory` has refused a charge.
  LokiReader(Client& client, Exchange& exchange, net::MemoryMeter& memory);
  LokiReader(const LokiReader&) = delete;
  LokiReader& operator=(const LokiReader&) = delete;

  // Reads the header X-Lignum-Partial. The caller must then answer with reply(), which names the
  // missing shards. kInvalidArgument unless it is absent, true or false.
  [[nodiscard]] Result<void> offer_partial();

  // Returns the first `selection.limit` lines that are at least `interval` apart. They and their
  // reply are charged until the request ends.
  [[nodiscard]] Result<std::vector<logql::LokiLine>> lines(const logql::LokiQuery& query,
                                                           Selection selection,
                                                           logql::TimeNs interval = 0);
  // Returns the result of logql::loki_metric(), and charges its reply likewise.
  [[nodiscard]] Result<std::vector<logql::LokiSeries>> series(const logql::LokiQuery& query,
                                                              const logql::LokiRange& range,
                                                              Duration step);

  // Returns the HTTP reply: `body` with warnings() added, or the error in Loki's format.
  [[nodiscard]] Reply reply(Result<std::string> body);

  [[nodiscard]] Exchange& exchange() { return exchange_; }
  // Warnings about incomplete results, including one for each of gaps().
  [[nodiscard]] std::set<std::string>& warnings() { return warnings_; }
  // The ranges of lost or corrupt records encountered.
  [[nodiscard]] const std::vector<Gap>& gaps() const { return gaps_; }

 private:
  [[nodiscard]] Result<void> observe(const Tail::Item& item);

  Exchange& exchange_;
  std::set<std::string> warnings_;
  std::vector<Gap> gaps_;
};

}  // namespace lignum::server::http
