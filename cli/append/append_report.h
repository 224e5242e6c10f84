#pragma once

// Reporting for `logctl append`: counts the outcomes of records, explains which are missing, and
// reports outages and malformed input. An item is one unit of the input, usually a line, and
// normally becomes one record. The outcome of its append is acknowledged, failed (definitely not in
// the log) or unknown.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "cli/append/append_options.h"
#include "cli/input/input_file.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"

namespace lignum::cli {

// An item of the input that was sent.
struct SentItem {
  // Position among all items that were sent, from 0.
  std::uint64_t number = 0;
  // Index of the file, from 0, and number of the item in it, from 1.
  std::size_t file = 0;
  std::size_t item = 0;
};

// Tracks the outcome of every item that is sent. Thread-safe: one thread sends, and outcomes arrive
// on the client's thread.
class AppendStats {
 public:
  // Number of items without an acknowledgement that are remembered. Further ones are only counted.
  static constexpr std::size_t kRememberedMax = 100'000;

  struct Counts {
    std::uint64_t acknowledged = 0;
    // The items with a failed and with an unknown outcome, each ordered by SentItem::number.
    std::vector<SentItem> failed;
    std::vector<SentItem> unknown;
    // The number of failed or unknown items beyond kRememberedMax, which are not listed.
    std::uint64_t forgotten = 0;
    // At least one item has an unknown outcome.
    bool any_unknown = false;
    // The first error that arrived. Unset if no item has a failed or unknown outcome.
    std::optional<Error> first_error;
    // True if an item after the first failed one is acknowledged, because it went to another shard.
    bool has_hole = false;
    // The number of items from the first unknown one to the last one that may be in the log. The
    // user must inspect this many of the newest records to find the unknown ones.
    std::uint64_t newest_unsure = 0;
  };

  // A cheap summary of the counts. `without_outcome` is the number of records still in flight.
  struct Progress {
    std::uint64_t acknowledged = 0;
    std::uint64_t without_outcome = 0;
    std::optional<Error> first_error;
  };
  [[nodiscard]] Progress progress() EXCLUDES(mutex_);

  // Waits until fewer than `most` records are without an outcome. Returns false after `timeout`.
  [[nodiscard]] bool wait_below(std::uint64_t most, std::chrono::milliseconds timeout)
      EXCLUDES(mutex_);
  // Registers an item that is about to be sent; the arguments are as in SentItem. Returns a tag for
  // Client::append_view(), which identifies the item until withdraw() or finish().
  [[nodiscard]] std::uint64_t start(std::size_t file, std::size_t item) EXCLUDES(mutex_);
  // Returns the item for a tag from start().
  [[nodiscard]] SentItem item(std::uint64_t tag) EXCLUDES(mutex_);
  // Removes the item that was started last: the client did not accept it, so it will have no
  // outcome.
  void withdraw(std::uint64_t tag) EXCLUDES(mutex_);
  // Counts the outcome of one batch.
  void finish(std::span<const std::uint64_t> tags, const Result<AppendAck>& outcome)
      EXCLUDES(mutex_);

  [[nodiscard]] Counts counts() EXCLUDES(mutex_);
  // True if a record has ended without an acknowledgement.
  [[nodiscard]] bool broken() EXCLUDES(mutex_);

 private:
  Mutex mutex_;
  ConditionVariable changed_;
  std::uint64_t started_ GUARDED_BY(mutex_) = 0;
  std::uint64_t finished_ GUARDED_BY(mutex_) = 0;
  std::uint64_t last_acknowledged_ GUARDED_BY(mutex_) = 0;
  Counts counts_ GUARDED_BY(mutex_);
  // The items, indexed by tag, and the unused tags.
  std::vector<SentItem> items_ GUARDED_BY(mutex_);
  std::vector<std::uint64_t> free_tags_ GUARDED_BY(mutex_);
};

// A description of a set of items for an error message.
struct ItemList {
  std::string text;
  // True if only the first ranges are named and the others counted.
  bool cut = false;
};
// Returns for example "lines 3 to 5 of standard input, line 9 of standard input". `items` must be
// ordered by number.
[[nodiscard]] ItemList describe_items(const std::vector<SentItem>& items,
                                      const std::vector<std::string>& files,
                                      ingest::InputFormat format);

// Returns the line that `-o json` prints for an acknowledgement. `line` is the record's line number
// in the input, or nullopt if the acknowledgement is for a whole batch.
[[nodiscard]] std::string ack_json(std::string_view stream, const AppendAck& ack,
                                   std::optional<std::size_t> line);

// An error in the input, and its position.
struct InputError {
  InputPosition position;
  Error error;
};

// Builds the message for an append that ended early: what is in the log, and how to continue.
struct AppendReport {
  const AppendOptions& options;
  // Number of shards of the stream.
  std::size_t shards = 1;
  // The first item that was not read, because reading stopped after a failed record. `file` and
  // `item` are as in SentItem.
  struct Unread {
    std::size_t file = 0;
    std::size_t item = 0;
  };
  std::optional<Unread> unread = std::nullopt;

  // Describes the position and the error, and how to resume. `appended` is the number of records
  // appended so far, and `left` lists the remaining files.
  [[nodiscard]] std::string explain(const InputError& input_error, std::uint64_t appended,
                                    std::span<const std::string> left) const;
  // Names the missing items and the reason, and says how to continue.
  [[nodiscard]] std::string explain_missing(const AppendStats::Counts& counts) const;

 private:
  [[nodiscard]] std::string advise_resume_from(const SentItem& first, const Error& why) const;
  [[nodiscard]] std::string say_what_is_appended(const AppendStats::Counts& counts) const;
  [[nodiscard]] std::string advise_check_first(const AppendStats::Counts& counts,
                                               std::string_view unknown) const;
};

// Reports the start of an outage, with its reason, and its end. An outage is a period in which
// records are pending and none is acknowledged. Without the report, the user would see only that
// the command has stopped reading its input.
//
// Has its own thread, because the appending thread is blocked during an outage.
class OutageMonitor {
 public:
  using Notify = CopyableFunction<void(const std::string&)>;

  // `client` and `stats` must outlive this object. `tell` receives each message, on the monitor's
  // thread.
  OutageMonitor(Client& client, AppendStats& stats, Notify tell);
  ~OutageMonitor();
  OutageMonitor(const OutageMonitor&) = delete;
  OutageMonitor& operator=(const OutageMonitor&) = delete;

 private:
  void run();
  void look(std::chrono::steady_clock::time_point now);

  Client& client_;
  AppendStats& stats_;
  const Notify notify_;

  // Used by the thread only.
  std::uint64_t acknowledged_ = 0;
  // Time of the last acknowledgement, or when all records last had an outcome.
  std::chrono::steady_clock::time_point quiet_since_;
  bool waiting_ = false;
  bool gave_up_ = false;

  Mutex mutex_;
  ConditionVariable changed_;
  bool stopped_ GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

// Counts malformed input that `logctl append` stored anyway, and remembers the first item of each
// kind.
class InputNotes {
 public:
  // Counts the problems, if any, that occurred when the item at `position` became a record.
  void note(const ingest::RecordBuilder::Taken& taken, const InputPosition& position);
  // Counts the NUL bytes that the reader skipped in `file`.
  void note(const ingest::ItemReader::SkippedInput& left_out, const InputPosition& file);

  // Returns one message for each kind of problem that occurred.
  [[nodiscard]] std::vector<std::string> lines() const;

 private:
  // The items with one kind of problem. An item counts once, even if it arrives in chunks.
  struct Kind {
    std::uint64_t count = 0;
    InputPosition first;
    InputPosition last;
    // The error message of the first item; may be empty.
    std::string why;
    void add(const InputPosition& position, std::string_view reason);
    // "3 lines <what>; first: line 7 of standard input: <why>".
    [[nodiscard]] std::string text(std::string_view what) const;
  };
  // Items that could not be parsed.
  Kind unparsed_;
  // Items with an unknown level or time.
  Kind odd_;
  // Items with a numeric level on an unknown scale.
  Kind unscaled_;
  // Items that were not UTF-8.
  Kind other_text_;
  // Items that were split into several records.
  Kind cut_;
  std::uint64_t part_count_ = 0;
  // Items in which NUL bytes were skipped.
  Kind left_out_;
  std::uint64_t nul_bytes_ = 0;
};

}  // namespace lignum::cli
