#pragma once

// Reads and counts the records of streams for HTTP requests.

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/event_time_tail.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/exchange.h"
#include "server/http/request.h"

namespace lignum::server::http {

// Which records a request asks for, from its parameters.

struct RecordSelection {
  // Names and patterns.
  std::vector<std::string> names;
  // With the filter, the start and the end; without the streams.
  TailOptions options;
  // The newest first.
  bool reverse = false;
  // Set if the records are ordered by event time, not by append time.
  std::optional<EventTimeTail::Order> event_order = std::nullopt;
};

// Whose time `since` and `until` are.
enum class TimeOf : std::uint8_t { kEvent, kAppend };

// Reads the names in the path, and the parameters query, since, until, shard, from, last, after,
// reverse and follow. `now` is the wall clock. The query is charged to `memory`.
[[nodiscard]] Result<RecordSelection> parse_record_selection(const Request& request, TimeUs now,
                                                             TimeOf by, net::MemoryMeter& memory);

// Opens what was asked for; blocks until the start is found.
[[nodiscard]] Result<std::unique_ptr<Tail>> open_tail(Client& client, RecordSelection selection,
                                                      net::MemoryMeter& memory);

// Writes the records of a tail to a client as they arrive: as lines, or as server-sent events
// (docs/http.md). Used by one thread.
class RecordSender {
 public:
  struct Options {
    bool events = false;
    // Lines only: the last one is the cursor.
    bool cursor = false;
    std::optional<std::uint64_t> limit;
    // Is charged for the JSON of a record.
    net::MemoryMeter* memory = &net::MemoryMeter::unlimited();
  };

  // Both outlive it.
  RecordSender(Exchange& exchange, Tail& tail, const Options& options)
      : exchange_(exchange), tail_(tail), options_(options) {}

  // Blocks until the tail ends, or nobody reads any more.
  void run();

 private:
  [[nodiscard]] bool enough() const { return options_.limit && sent_ >= *options_.limit; }

  [[nodiscard]] Result<void> take(const ReadRecord& record);
  void take(const Gap& gap);
  // Sends the records so far. A client that loses the connection continues after `cursor`.
  void flush(std::string_view cursor);
  void send_event(std::string_view event, std::string_view data);
  void rest(const Tail::Idle& idle);
  void fail_with(const Error& error);
  // Ends the reply with an error, and without a new cursor.
  void refuse(const Error& error);
  // The place of the tail before it returned the gap.
  [[nodiscard]] std::string cursor_before(const Gap& gap) const;

  Exchange& exchange_;
  Tail& tail_;
  const Options options_;
  std::string chunk_;
  std::uint64_t sent_ = 0;
  bool stalled_ = false;
  std::chrono::steady_clock::time_point last_sent_at_ = std::chrono::steady_clock::now();
};

// The wall clock.
[[nodiscard]] TimeUs wall_time();

// If the item is a gap of records that are lost or damaged, rather than deleted: a sentence about
// it.
[[nodiscard]] std::optional<std::string> unreadable_text(const Tail::Item& item);

}  // namespace lignum::server::http
