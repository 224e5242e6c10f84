#pragma once

// The progress line of a long `logctl read` or `count`, its response to Ctrl-C, and the report of
// --stats. A tail is the record reader of net/client/client.h.

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "cli/config/session.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

// Shows "searching: 42%, 1,204 matches, 3 s" after the first second, and erases it when it is
// destroyed. Used by one thread.
class SearchProgress {
 public:
  enum class Line : std::uint8_t { kShown, kHidden };

  // `session` must outlive this object.
  SearchProgress(Session& session, Line line);
  ~SearchProgress() { session_.terminal.end_progress(); }
  SearchProgress(const SearchProgress&) = delete;
  SearchProgress& operator=(const SearchProgress&) = delete;

  // Makes Client::tail() with these options show the line, and fail with kCancelled on Ctrl-C. This
  // object must outlive their use.
  void watch_opening(TailOptions& options);
  // Call it once `tail` is open. `where` has its streams and shard. The percentage is that
  // of the offsets behind the tail's cursor, so a tail without a cursor has none.
  void begin(const Tail& tail, const TailOptions& where, std::optional<WallTime> until);
  // Call it after each item of the tail.
  void update(const Tail& tail, std::uint64_t matches);

  // Asks the nodes to report their work for the tails with these options.
  void collect_stats(TailOptions& options);
  // Prints one line per node to standard error, if collect_stats() was called.
  void print_stats() const;

 private:
  using Clock = std::chrono::steady_clock;
  struct Totals;

  [[nodiscard]] bool is_due() const { return is_shown_ && Clock::now() >= due_at_; }
  [[nodiscard]] Result<void> while_opening();
  [[nodiscard]] std::optional<std::uint64_t> percent_of(const Tail& tail);
  void show();

  Session& session_;
  const bool is_shown_;
  const Clock::time_point started_at_ = Clock::now();
  Clock::time_point due_at_ = started_at_ + std::chrono::seconds(1);
  // Opens a tail at the end of the search. Short searches save that request.
  std::optional<TailOptions> at_end_;
  std::string begins_;
  std::string ends_;
  std::optional<std::uint64_t> percent_;
  std::uint64_t matches_ = 0;
  // Shared with the client's thread, which may report after the tail has been destroyed.
  std::shared_ptr<Totals> totals_;
};

}  // namespace lignum::cli
