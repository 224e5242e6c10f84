#pragma once

// Follows all streams that match a pattern: also those that are created while it runs.

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

// A tail that is opened again, at the place where it was, when the chosen streams change.
//
// It reads new streams from their beginning, and leaves out deleted ones. It asks once a second
// whether streams have changed, so the first record of a new one is about that late. Used by one
// thread.
class PatternTail final : public Tail {
 public:
  // Receives a line for each stream that joins or leaves.
  using ReportCallback = std::function<void(std::string_view line)>;

  // `names`: names and patterns. `options.streams` is ignored. The
  // client outlives it.
  [[nodiscard]] static Result<std::unique_ptr<PatternTail>> open(Client& client,
                                                                 std::vector<std::string> names,
                                                                 TailOptions options,
                                                                 ReportCallback report);

  // kNotFound if a stream that was named itself, not by a pattern, is deleted.
  Result<Item> next(std::chrono::milliseconds wait) override;
  [[nodiscard]] std::string cursor() const override;
  [[nodiscard]] std::string short_cursor() const override;
  void stop() override;

 private:
  PatternTail(Client& client, std::vector<std::string> names, TailOptions options,
              ReportCallback report);

  // Returns true if the streams have changed. The tail is then closed, and options_ continue it.
  [[nodiscard]] Result<bool> poll_for_changes();
  void report_changes(const SelectedStreams& now) const;
  [[nodiscard]] Result<void> open_tail();

  Client& client_;
  const std::vector<std::string> names_;
  // Its start is the place where the next tail begins.
  TailOptions options_;
  const ReportCallback report_;
  SelectedStreams streams_;
  // Of the streams as they were listed last.
  std::optional<Epoch> epoch_;
  std::chrono::steady_clock::time_point polled_at_;
  // The short cursor when the tail was last closed, if that was a time cursor.
  std::string time_cursor_;
  // Null while no stream is chosen.
  std::unique_ptr<Tail> tail_;
  bool stopped_ = false;
};

}  // namespace lignum
