#pragma once

// Turns the parameters of an HTTP read request into a tail, and sends the tail's records as the
// reply.
//
// A record's event time is set by its producer, and its append time by the leader.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/read_plan.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/api/pipeline_reader.h"
#include "server/http/exchange.h"
#include "server/http/request.h"
#include "storage/text/time_zone.h"

namespace lignum::server::http {

// The records that a request's parameters select.
struct RecordSelection : ReadPlan {
  std::optional<ShardNumber> shard;
};

// Reads the parameter tz. The default is UTC.
[[nodiscard]] Result<TimeZone> parse_zone(const Request& request);

// Reads the names in the path, and the parameters that select and order records. The query is
// charged to `memory`.
[[nodiscard]] Result<RecordSelection> parse_record_selection(const Request& request,
                                                             net::MemoryMeter& memory);

// Reads the parameter partial. Call it once the rest of `plan` is set.
[[nodiscard]] Result<void> parse_partial(const Request& request, ReadPlan& plan);

// Returns the line {"warning":...} that marks a partial result. Empty if `missing` is null or has
// no shards.
[[nodiscard]] std::string partial_line(const MissingShards* missing);

// Finds the streams, for open_records().
[[nodiscard]] Result<ReadSource> source_of(const RecordSelection& selection, Client& client,
                                           net::MemoryMeter& memory);

// Writes the records of a tail to a client as they arrive: as lines, or as server-sent events
// (docs/reference/http-api.md). Used by one thread.
class RecordSender {
 public:
  struct Options {
    // True for server-sent events, false for lines.
    bool events = false;
    // Line format only: send the cursor as the last line.
    bool cursor = false;
    // That cursor has the offset of every shard, even if it is then too long for a URL.
    bool full_cursor = false;
    // Add the member `derived` to each record.
    bool derived = false;
    // The maximum number of records to send.
    std::optional<std::uint64_t> limit;
    // Charged for the JSON of each record.
    net::MemoryMeter* memory = &net::MemoryMeter::unlimited();
    // The tail, if it runs a pipeline. Its columns and warnings are then used.
    const PipelineReader* pipeline = nullptr;
    // Optional, and for the line format only. Returns a line to send after the records.
    CopyableFunction<std::string()> summary = nullptr;
    // Optional: the streams that a pattern has lost. The sender removes those that it has sent.
    std::vector<std::string>* warnings = nullptr;
    // Optional, and for the line format only. Called while the tail is idle, and returns a line to
    // send, or an empty string.
    CopyableFunction<std::string()> progress = nullptr;
    // Optional, and for the line format only. Its shards are named after the records.
    const MissingShards* missing_shards = nullptr;
  };

  // `exchange` and `tail` must outlive this object.
  RecordSender(Exchange& exchange, Tail& tail, const Options& options)
      : exchange_(exchange), tail_(tail), options_(options) {}

  // Blocks until the tail ends or the client disconnects.
  void run();

 private:
  [[nodiscard]] bool enough() const { return options_.limit && sent_ >= *options_.limit; }

  [[nodiscard]] Result<void> take(const ReadRecord& record);
  void take(const Gap& gap);
  // Sends the buffered records. A client that loses the connection resumes after `cursor`.
  void flush(std::string_view cursor);
  void send_event(std::string_view event, std::string_view data);
  void send_warning(const std::string& message);
  void send_stream_warnings();
  // Sends the warnings of the pipeline, unless that has been done.
  void send_warnings();
  // Sends the remaining records and the warnings, then the summary and the cursor if they were
  // requested, and ends the response.
  void finish();
  void rest(const Tail::Idle& idle);
  void fail_with(const Error& error);
  // Ends the reply with an error, and without a new cursor.
  void refuse(const Error& error);
  // Returns the tail's cursor from before it returned `gap`.
  [[nodiscard]] std::string cursor_before(const Gap& gap) const;

  Exchange& exchange_;
  Tail& tail_;
  const Options options_;
  std::string chunk_;
  std::uint64_t sent_ = 0;
  bool stalled_ = false;
  bool has_warned_ = false;
  std::chrono::steady_clock::time_point last_sent_at_ = std::chrono::steady_clock::now();
};

[[nodiscard]] WallTime read_wall_clock();

// Returns a warning if the item is a gap of lost or corrupt records, rather than deleted ones.
[[nodiscard]] std::optional<std::string> unreadable_text(const Tail::Item& item);

}  // namespace lignum::server::http
