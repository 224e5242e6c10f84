#include "server/http/api/pipeline_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/stream_selector.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/api/read_records.h"
#include "server/http/query_watchdog.h"
#include "storage/format/decoded_record.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

query::PipelineOptions stage_options(TimeZone zone, net::MemoryCharge& charge) {
  // Two stages may hold their state at the same time, and the tail needs memory too.
  return {.zone = std::move(zone),
          .bytes_max = std::min(query::PipelineOptions::kBytesMax, charge.meter().limit() / 4),
          .on_memory = [&charge](std::size_t bytes) { return charge.set(bytes); }};
}

}  // namespace

PipelineReader::PipelineReader(std::unique_ptr<Tail> source, query::Pipeline pipeline,
                               TimeZone zone, net::MemoryMeter& memory, QueryWatchdog& watchdog)
    : watchdog_(watchdog),
      charge_(memory),
      columns_(pipeline.columns()),
      rows_(std::move(source), std::move(pipeline),
            {.stages = stage_options(std::move(zone), charge_)}) {}

Result<void> PipelineReader::collect(Client& client, const SelectedStreams& matched,
                                     MissingShards* missing) {
  constexpr std::chrono::milliseconds kCollectWait{250};
  if (!pipeline().collects()) return {};
  while (!first_) {
    TRY_ASSIGN(item, next(kCollectWait));
    if (const auto* const gap = std::get_if<Gap>(&item)) {
      if (unreadable_ranges_++ > 0) continue;
      unreadable_ = unreadable_text(item).value_or(
          fmt::format("offsets {} to {} of {}/{} were trimmed", gap->from.value(),
                      gap->to.value() - 1, gap->stream, gap->shard.value()));
    } else if (std::holds_alternative<ReadRecord>(item) || std::holds_alternative<End>(item)) {
      first_ = std::move(item);
    }
  }
  watchdog_.release_slot();
  if (matched.empty()) return {};
  TRY_ASSIGN(existing, selected_streams(client, {"*"}, missing));
  std::ranges::set_difference(matched, existing, std::inserter(deleted_, deleted_.end()));
  return {};
}

Result<Tail::Item> PipelineReader::next(std::chrono::milliseconds wait) {
  if (auto first = std::exchange(first_, std::nullopt)) return *std::move(first);
  auto item = rows_.next(wait);
  // The stages return arbitrary results once they have been interrupted.
  TRY(watchdog_.status());
  watchdog_.release_slot_if_sending();
  if (item && std::holds_alternative<End>(*item)) {
    // The client may send its next request as soon as this reply ends.
    TRY(charge_.set(std::min(charge_.bytes(), rows_.executor().bytes())));
    charge_.meter().trim();
  }
  return item;
}

query::PipelineReport PipelineReader::report() const {
  query::PipelineReport report = rows_.executor().report();
  if (!deleted_.empty()) {
    report.warnings.push_back(fmt::format(
        "incomplete: stream '{}'{} was deleted during the query, so some of its records may be "
        "missing",
        deleted_.begin()->first,
        deleted_.size() > 1 ? fmt::format(" (the first of {})", grouped(deleted_.size())) : ""));
  }
  if (unreadable_ranges_ == 0) return report;
  std::string& warning = report.warnings.emplace_back("incomplete: " + unreadable_);
  if (unreadable_ranges_ > 1) {
    warning += fmt::format(" (the first of {} such ranges)", grouped(unreadable_ranges_));
  }
  return report;
}

}  // namespace lignum::server::http
