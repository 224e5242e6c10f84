#pragma once

// Reads streams from the newest record to the oldest, for `logctl read` and the HTTP API. It
// implements Tail, the reader interface in client.h, on top of ordinary forward tails.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/owned_record.h"

namespace lignum {

// Returns the existing records in descending order of (append time, stream, shard, offset).
//
// Reads one time window at a time forwards, and returns its records backwards. The window grows
// while it has few records, and is read again at a fraction of its length if its records exceed
// a limit. Most callers want only the newest records, so that limit starts at an eighth of
// kWindowBytesMax and doubles with each window that has records. The shortest window, one
// microsecond, holds at most one batch per Raft group.
//
// TailStart::kLast also searches by windows, but needs the record count in advance and keeps only
// positions. A reverse reader may stop anywhere, and needs the records themselves.
class ReverseTail final : public Tail {
 public:
  static constexpr std::size_t kWindowBytesMax = std::size_t{16} << 20;

  struct Range {
    // Returns only records appended at or after this time.
    WallTime since{};
    // When a single shard is read, returns only the offsets [from, to).
    std::optional<Offset> from;
    std::optional<Offset> to;
    // The caller takes at most this many records, so the tail may end after them.
    std::optional<std::uint64_t> limit = std::nullopt;
  };
  // `options` selects the records; `follow` is ignored, and so is `start` unless it is by event
  // time. `oldest` is the creation time of the oldest stream, although older records are also
  // found. `memory` is charged for the records of a window, which use at most an eighth of its
  // limit. The client and the meter must outlive the tail.
  ReverseTail(Client& client, TailOptions options, const Range& range, WallTime oldest,
              net::MemoryMeter& memory = net::MemoryMeter::unlimited());
  // The same, with a function that replaces Client::tail().
  using Opener = CopyableFunction<Result<std::unique_ptr<Tail>>(TailOptions)>;
  ReverseTail(Opener open, TailOptions options, const Range& range, WallTime oldest,
              net::MemoryMeter& memory);

  Result<Item> next(std::chrono::milliseconds wait) override;
  // A reverse tail cannot be resumed.
  [[nodiscard]] std::string cursor() const override { return {}; }
  void stop() override { stopped_ = true; }
  // The append time from which on all records of the range have been searched, once it is known.
  [[nodiscard]] std::optional<WallTime> searched_back_to() const { return end_; }
  // Makes next() return Idle before it opens a window, which may wait for the backup location.
  void pause_before_windows() { pauses_ = true; }

 private:
  // Opens the next window backwards or, at first, a tail of the newest record.
  [[nodiscard]] Result<void> open_window();
  // Returns the next item of the window, which it opens if necessary.
  [[nodiscard]] Result<Item> read_window(std::chrono::milliseconds wait);
  // After the last window of a start by event time: looks for a matching record that was appended
  // even earlier, and extends the range to it. Returns End when that is decided.
  [[nodiscard]] Result<Item> extend_range(std::chrono::milliseconds wait);
  // Processes an item of the window. Returns the item for the caller, if there is one.
  [[nodiscard]] Result<std::optional<Item>> consume(Item item);
  // True if no older records remain.
  [[nodiscard]] bool is_at_start() const;
  // Called when the window has been read completely or has too many records.
  void close_window(bool too_large);
  // Keeps a record of the window. False if the window has too many.
  [[nodiscard]] bool take(const ReadRecord& record);
  // Receives a record of the first tail, which finds the newest ones.
  void take_newest(const ReadRecord& record);
  // True if the gap lies in the range, and was not reported before.
  [[nodiscard]] bool take(const Gap& gap);

  const Opener open_;
  TailOptions options_;
  // Its limit is set only as long as the first tail can supply all records.
  Range range_;
  // The start is by event time, and extend_range() has not run yet.
  bool must_probe_ = false;
  std::unique_ptr<Tail> probe_;
  WallTime oldest_;
  // The window that is read, or was read last. It has no end until the newest record is known.
  WallTime start_;
  std::optional<WallTime> end_;
  std::optional<WallTime> newest_;
  Duration span_;
  std::unique_ptr<Tail> window_;
  std::vector<OwnedRecord> records_;
  std::size_t bytes_ = 0;
  const std::size_t bytes_max_;
  // The limit for the current window, and whether any window has exceeded its limit.
  std::size_t window_bytes_max_;
  bool has_overflowed_ = false;
  net::MemoryCharge charge_;
  std::optional<OwnedRecord> returned_;
  std::vector<FieldView> fields_;
  // The ends of the reported gaps. A gap has no time, so several windows may meet it.
  std::set<std::tuple<StreamId, ShardNumber, Offset>> gaps_;
  bool everything_read_ = false;
  bool stopped_ = false;
  bool pauses_ = false;
  bool has_paused_ = false;
};

}  // namespace lignum
