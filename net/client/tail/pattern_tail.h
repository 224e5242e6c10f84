#pragma once

// Follows all streams whose names match a shell pattern such as 'app-*', including streams created
// later. Used by `logctl read` and the HTTP APIs.

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"

namespace lignum {

// A tail that reopens itself at its current position whenever the set of matching streams changes.
//
// It reads new streams from the beginning and drops deleted ones. It polls for changes once a
// second, so a new stream's first record can be delayed by about that long. Not thread-safe.
class PatternTail final : public Tail {
 public:
  // Receives a message for each stream that is added or removed. `is_loss` is true for a removal,
  // which drops the records that the tail has not returned yet.
  using ReportCallback = CopyableFunction<void(std::string_view message, bool is_loss)>;

  // `names` holds stream names and patterns; `options.streams` is ignored. The client must outlive
  // the tail.
  [[nodiscard]] static Result<std::unique_ptr<PatternTail>> open(Client& client,
                                                                 std::vector<std::string> names,
                                                                 TailOptions options,
                                                                 ReportCallback report);

  // kNotFound if a stream that was named explicitly, not by a pattern, is deleted.
  Result<Item> next(std::chrono::milliseconds wait) override;
  [[nodiscard]] std::string cursor() const override;
  [[nodiscard]] std::string short_cursor() const override;
  void stop() override;

 private:
  PatternTail(Client& client, std::vector<std::string> names, TailOptions options,
              ReportCallback report);

  // Returns true if the streams have changed. The tail is then closed, and options_ is set up to
  // resume it.
  [[nodiscard]] Result<bool> list_again(std::optional<Epoch> epoch);
  // Calls list_again() if the epoch has changed.
  [[nodiscard]] Result<void> poll_for_changes();
  void report_changes(const SelectedStreams& now) const;
  [[nodiscard]] Result<void> open_tail();

  Client& client_;
  const std::vector<std::string> names_;
  // `start` is the position at which the next tail begins.
  TailOptions options_;
  const ReportCallback report_;
  SelectedStreams streams_;
  // The metadata epoch of the last stream listing.
  std::optional<Epoch> epoch_;
  std::chrono::steady_clock::time_point polled_at_;
  // Null unless a poll is running.
  Client::PendingEpoch poll_;
  bool poll_failed_ = false;
  // The short cursor when the tail was last closed, if that cursor held an append time instead of
  // offsets (tail_cursor.h).
  std::string time_cursor_;
  // Null while no stream matches.
  std::unique_ptr<Tail> tail_;
  bool stopped_ = false;
};

}  // namespace lignum
