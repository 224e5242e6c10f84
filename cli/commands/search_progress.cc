#include "cli/commands/search_progress.h"

#include <fmt/format.h>

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <ratio>
#include <utility>

#include "cli/config/session.h"
#include "net/client/client.h"
#include "net/client/tail/tail_progress.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/units.h"

namespace lignum::cli {

SearchProgress::SearchProgress(Session& session, Line line)
    : session_(session), is_shown_(line == Line::kShown && session.terminal.status_is_tty()) {}

void SearchProgress::watch_opening(TailOptions& options) {
  options.while_opening = [this] { return while_opening(); };
}

void SearchProgress::begin(const Tail& tail, const TailOptions& where,
                           std::optional<WallTime> until) {
  if (is_shown_) begins_ = tail.cursor();
  if (begins_.empty()) return;
  at_end_ = TailOptions{.streams = where.streams,
                        .shard = where.shard,
                        .skip_deleted = true,
                        .missing_shards = where.missing_shards};
  if (until) at_end_->start = {.kind = TailStart::Kind::kTime, .time = *until};
  // Finding that time may wait for the backup location.
  watch_opening(*at_end_);
}

void SearchProgress::update(const Tail& tail, std::uint64_t matches) {
  matches_ = matches;
  if (!is_due()) return;
  percent_ = percent_of(tail);
  show();
}

struct SearchProgress::Totals {
  Mutex mutex;
  std::map<NodeId, SearchWork> by_node GUARDED_BY(mutex);
};

void SearchProgress::collect_stats(TailOptions& options) {
  totals_ = std::make_shared<Totals>();
  options.on_search = [totals = totals_](const SearchWork& work) {
    const MutexLock lock(totals->mutex);
    SearchWork& sum = totals->by_node[work.node];
    sum.requests += work.requests;
    sum.segments_read += work.segments_read;
    sum.segments_skipped += work.segments_skipped;
    sum.blocks_read += work.blocks_read;
    sum.blocks_skipped += work.blocks_skipped;
    sum.bytes_decompressed += work.bytes_decompressed;
    sum.rows_examined += work.rows_examined;
    sum.rows_scanned += work.rows_scanned;
    sum.rows_rebuilt += work.rows_rebuilt;
    if (!work.scan_reason.empty()) sum.scan_reason = work.scan_reason;
    sum.cpu += work.cpu;
    sum.elapsed += work.elapsed;
  };
}

void SearchProgress::print_stats() const {
  using Millis = std::chrono::duration<double, std::milli>;
  if (!totals_) return;
  const MutexLock lock(totals_->mutex);
  if (totals_->by_node.empty()) {
    session_.terminal.notice(
        "no statistics: only administrators get them, and there are none without a query, with -A, "
        "-B or -C, for an empty range, or from nodes of version 1.0");
  }
  for (const auto& [node, work] : totals_->by_node) {
    session_.terminal.notice(
        fmt::format("node {}: skipped {} of {} segments and {} of {} blocks, decompressed {}, "
                    "examined {} rows; {} {} took {:.1f} ms (CPU {:.1f} ms)",
                    node.value(), grouped(work.segments_skipped),
                    grouped(work.segments_skipped + work.segments_read),
                    grouped(work.blocks_skipped), grouped(work.blocks_skipped + work.blocks_read),
                    human_bytes(work.bytes_decompressed), grouped(work.rows_examined),
                    grouped(work.requests), work.requests == 1 ? "request" : "requests",
                    Millis(work.elapsed).count(), Millis(work.cpu).count()));
    if (work.rows_scanned != 0) {
      session_.terminal.notice(
          fmt::format("node {}: {} of these rows were scanned one by one, some or all because {}",
                      node.value(), grouped(work.rows_scanned),
                      work.scan_reason.empty() ? "they are not in columns yet" : work.scan_reason));
    }
    if (work.rows_rebuilt != 0) {
      session_.terminal.notice(
          fmt::format("node {}: a row was rebuilt from all its columns {} times, because the "
                      "query needs whole records",
                      node.value(), grouped(work.rows_rebuilt)));
    }
  }
}

Result<void> SearchProgress::while_opening() {
  if (session_.interrupted.load()) return fail(Errc::kCancelled, "interrupted");
  if (is_due()) show();
  return {};
}

// The cursor of a count cannot resume it, but it also advances with the nodes' replies.
std::optional<std::uint64_t> SearchProgress::percent_of(const Tail& tail) {
  if (auto options = std::exchange(at_end_, std::nullopt)) {
    if (const auto last = session_.client.tail(*std::move(options))) ends_ = (*last)->cursor();
  }
  return net::percent_searched(begins_, tail.cursor(), ends_);
}

void SearchProgress::show() {
  constexpr std::chrono::milliseconds kRefreshEvery{200};
  const Clock::time_point now = Clock::now();
  due_at_ = now + kRefreshEvery;
  session_.terminal.progress(fmt::format("searching: {}{} {}, {} s",
                                         percent_ ? fmt::format("{}%, ", *percent_) : "",
                                         grouped(matches_), matches_ == 1 ? "match" : "matches",
                                         (now - started_at_) / std::chrono::seconds(1)));
}

}  // namespace lignum::cli
