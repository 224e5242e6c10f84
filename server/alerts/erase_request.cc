#include "server/alerts/erase_request.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/asio_client.h"  // IWYU pragma: keep
#include "net/client/client.h"
#include "net/proto/alert_log.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/alerts/redactor.h"
#include "server/alerts/rule_requests.h"
#include "server/alerts/state_log.h"
#include "server/base/stream_validation.h"
#include "server/service/call.h"
#include "storage/format/decoded_record.h"

namespace lignum::server::alerts {

namespace {

// The records of a part of __alerts that contain the text.
struct ErasedPart {
  void add(const ReadRecord& record, Redactor& redactor) {
    schema::AlertLogEntry entry;
    if (!parse_proto(entry, record.value)) return;
    if (redactor.redact(entry)) {
      ++matches;
      rules.insert(entry.state().rule().name());
      positions.push_back({.offset = record.offset, .append_time = record.append_time});
      certain = positions.size();
      joins = true;
    } else if (!entry.events().empty()) {
      positions.resize(certain);
      joins = false;
    } else if (joins) {
      positions.push_back({.offset = record.offset, .append_time = record.append_time});
    }
  }

  std::size_t matches = 0;
  std::set<std::string> rules;
  // The records to erase. A group tracks a limited number of erased ranges, so these include the
  // records between two matches if none of them has events. Nothing reads those again.
  std::vector<RecordPosition> positions;
  // The positions beyond this number are erased only if another match follows.
  std::size_t certain = 0;
  bool joins = false;
  // Where the next request continues.
  std::optional<Offset> next;
};

// Returns the offsets to search. An erasure stays below the newest checkpoint: without the newest
// state of a rule, the next leader would load an older one.
Result<AlertStore::Bounds> erasure_bounds(const RequestDeps& deps,
                                          const wire::AlertsErasure& erasure) {
  if (erasure.to() == 0 && !erasure.dry_run()) TRY(deps.erase_from_states(erasure.text()));
  TRY_ASSIGN(bounds, deps.store.open());
  if (!erasure.dry_run()) {
    TRY_ASSIGN(checkpoint, find_checkpoint(deps.store, bounds));
    bounds.next = checkpoint;
  }
  bounds.start = std::max(bounds.start, Offset(erasure.from()));
  if (erasure.to() != 0) bounds.next = std::min(bounds.next, Offset(erasure.to()));
  return bounds;
}

// Searches `bounds`, but stops early enough for the request to meet its deadline.
Result<ErasedPart> erase_part(const RequestDeps& deps, const Call& call, AlertStore::Bounds bounds,
                              Redactor& redactor) {
  constexpr std::size_t kPositionsMax = 50'000;
  const MonotonicTime begun = deps.node.router.now().monotonic;
  const MonotonicTime stop_at = begun + (call.deadline - begun) / 3;
  ErasedPart part;
  if (bounds.start >= bounds.next) return part;
  TRY_ASSIGN(client, deps.store.own_client());
  TRY_ASSIGN(tail,
             client->tail({.streams = {std::string(kAlertsStream)},
                           .shard = ShardNumber(0),
                           .start = {.kind = TailStart::Kind::kOffset, .offset = bounds.start}}));
  while (!part.next) {
    TRY(deps.check());
    TRY_ASSIGN(item, tail->next(std::chrono::milliseconds(100)));
    if (std::holds_alternative<Tail::End>(item)) break;
    const auto* const record = std::get_if<ReadRecord>(&item);
    if (record == nullptr) continue;
    if (record->offset >= bounds.next) break;
    part.add(*record, redactor);
    if (part.positions.size() >= kPositionsMax || deps.node.router.now().monotonic >= stop_at) {
      part.next = record->offset.next();
    }
  }
  part.positions.resize(call.request.alerts().erasure().dry_run() ? 0 : part.certain);
  TRY(client->erase(kAlertsStream, ShardNumber(0), std::exchange(part.positions, {})));
  return part;
}

}  // namespace

Result<std::string> serve_erase_request(const RequestDeps& deps, const Call& call) {
  const wire::AlertsErasure& erasure = call.request.alerts().erasure();
  if (erasure.text().size() < Redactor::kTextBytesMin) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a text of fewer than {} bytes would erase most of the history of all "
                            "rules; give a longer one",
                            Redactor::kTextBytesMin));
  }
  const auto rules = deps.store.rules();
  AlertStore::Bounds bounds{};
  // A cluster that has never had a rule has neither an evaluator nor the stream.
  if (!rules->rules.empty() || deps.node.router.table()->find(kAlertsStream) != nullptr) {
    TRY_ASSIGN(wanted, erasure_bounds(deps, erasure));
    bounds = wanted;
  }
  Redactor redactor(erasure.text(), *rules);
  TRY_ASSIGN(part, erase_part(deps, call, bounds, redactor));
  const std::set<std::string>& defining = redactor.defining_rules();
  boost::json::object reply{{"records", part.matches},
                            {"rules", boost::json::array(part.rules.begin(), part.rules.end())},
                            {"definitions", boost::json::array(defining.begin(), defining.end())}};
  if (part.next) {
    reply["from"] = part.next->value();
    reply["to"] = bounds.next.value();
  }
  return boost::json::serialize(reply);
}

}  // namespace lignum::server::alerts
