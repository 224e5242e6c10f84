#include "server/http/loki/loki_reader.h"

#include <cstdint>
#include <cstdlib>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/metric_query.h"
#include "net/logql/query_runner.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/api/read_records.h"
#include "server/http/exchange.h"
#include "server/http/loki/replies.h"

namespace lignum::server::http {

LokiReader::LokiReader(Client& client, Exchange& exchange, net::MemoryMeter& memory)
    : QueryRunner(client, memory,
                  {.now = read_wall_clock(),
                   .observe = [this](const Tail::Item& item) { return observe(item); }}),
      exchange_(exchange) {}

// Grafana can add a header to every request of a data source, but not a parameter.
Result<void> LokiReader::offer_partial() {
  const std::string_view value = exchange_.request().header("x-lignum-partial");
  if (!value.empty() && value != "true" && value != "false")
    return fail(Errc::kInvalidArgument, "the header X-Lignum-Partial must be true or false");
  set_missing_shards(std::make_shared<MissingShards>(MissingShards::Options{
      .allowed = value == "true", .option = "the header X-Lignum-Partial: true"}));
  return {};
}

Result<void> LokiReader::observe(const Tail::Item& item) {
  if (auto text = unreadable_text(item); text && warnings_.insert(*std::move(text)).second) {
    gaps_.push_back(std::get<Gap>(item));
  }
  if (exchange_.is_open()) return {};
  return fail(Errc::kUnavailable,
              "the node stopped before the query completed; retry on another node");
}

Result<std::vector<logql::LokiLine>> LokiReader::lines(const logql::LokiQuery& query,
                                                       Selection selection,
                                                       logql::TimeNs interval) {
  const std::optional<std::uint64_t> limit = selection.limit;
  if (interval > 0) selection.limit.reset();
  std::vector<logql::LokiLine> found;
  TRY(each_line(query, selection, [&](logql::LokiLine line, const ReadRecord& /*record*/) {
    if (!found.empty() && std::abs(line.time - found.back().time) < interval) return true;
    if (!memory().add(reply_memory(line))) return false;
    found.push_back(std::move(line));
    return found.size() != limit;
  }));
  return found;
}

Result<std::vector<logql::LokiSeries>> LokiReader::series(const logql::LokiQuery& query,
                                                          const logql::LokiRange& range,
                                                          Duration step) {
  TRY_ASSIGN(all, logql::loki_metric(*this, query, range, step));
  for (const logql::LokiSeries& each : all) TRY(memory().add(reply_memory(each)));
  return all;
}

Reply LokiReader::reply(Result<std::string> body) {
  if (auto partial = partial_warning()) warnings_.insert(*std::move(partial));
  if (body) return {.body = loki_with_warnings(*std::move(body), warnings_)};
  Reply failure = reply_to(body.error());
  failure.body = loki_error(json_error_code(body.error().code()), body.error().message());
  return failure;
}

}  // namespace lignum::server::http
