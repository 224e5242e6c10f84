#pragma once

// Stores the position of `logctl read` and `tail` between runs: in the file of --cursor-file, or as
// the offsets of the consumer group of --group. A cursor is the text that Tail::cursor() returns.

#include <chrono>
#include <future>
#include <optional>
#include <string>
#include <vector>

#include "cli/commands/read.h"
#include "cli/config/session.h"
#include "net/client/consumer_cursor.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::cli {

// Rejects the flags that --group cannot be combined with. `options` must have its range.
[[nodiscard]] Result<void> check_group_flags(const ReadArguments& arguments,
                                             const ReadOptions& options);

// Loads and saves the cursor of one read. Does nothing if the options name neither a file nor a
// consumer group.
//
// A commit runs in the background, so that a slow or unavailable coordinator does not delay the
// output. It is repeated after a temporary error; any other error fails the next call.
class CursorStore {
 public:
  // `sync_output` is called before each cursor is stored, and must write all records that the
  // cursor has passed. The references must outlive this object.
  CursorStore(Session& session, const ReadOptions& options, CopyableFunction<void()> sync_output);

  // Returns the saved cursor, if there is one. That of a consumer group covers only `streams`.
  [[nodiscard]] Result<std::optional<std::string>> load(const std::vector<std::string>& streams);
  // Call this before the first record is printed. Stores the start position, because a start such
  // as "the last 10 records" would skip records if it were resolved again after a crash. `cursor`
  // is empty if the position is not known yet.
  [[nodiscard]] Result<void> begin(const std::string& cursor);

  // Returns true if it is time to call save(). An idle reader saves a file immediately.
  [[nodiscard]] bool is_due() const;
  [[nodiscard]] bool is_due_when_idle() const;
  // Stores the cursor, or starts to commit it.
  [[nodiscard]] Result<void> save(const std::string& cursor);
  // Like save(), but waits for the commit, and fails unless it succeeds.
  [[nodiscard]] Result<void> finish(const std::string& cursor);

  // Returns the text to append to the message of a read that failed with `code`.
  [[nodiscard]] std::string advice(Errc code) const;

 private:
  using Clock = std::chrono::steady_clock;

  [[nodiscard]] Result<void> save_file(const std::string& cursor);
  // Waits for the commit in the background, if there is one.
  [[nodiscard]] Result<void> collect_commit();
  [[nodiscard]] Error commit_error(const Error& error) const;

  Session& session_;
  const ReadOptions& options_;
  const CopyableFunction<void()> sync_output_;
  bool resumed_ = false;
  // False if the read begins by waiting for a stream that matches its pattern.
  bool has_streams_ = false;
  Clock::time_point saved_at_;
  // The content of the cursor file.
  std::string saved_;
  // "consumer group 'NAME'", for messages.
  std::string group_text_;
  // Only the background thread may use this while `commit_` is valid.
  std::optional<ConsumerCursor> group_;
  std::future<Result<void>> commit_;
  // The last commit failed with a temporary error, which was reported.
  bool is_retrying_ = false;
  // The error that has ended the commits.
  Result<void> status_;
};

}  // namespace lignum::cli
