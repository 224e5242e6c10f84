#pragma once

// The part of a simulated Kafka consumer that reads records, with ListOffsets and Fetch.

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"

namespace lignum::jepsen {

class Workload;

// Reads a set of partitions from their leaders, with auto.offset.reset=earliest. How the results
// are checked depends on the stream:
//
// - For the streams in the history (jepsen/check/history.h), the fetcher is a tail, and the final
//   check compares its records, watermarks, resets and lookups with the log.
// - Streams with erased records or a size limit are checked by their DeletionWorkload.
// - In any other stream, offsets must increase. They may have gaps, as compaction leaves them.
class KafkaFetcher {
 public:
  // Both arguments must outlive this object.
  KafkaFetcher(Workload& workload, SimKafkaClient& client);

  // Reads a partition from `offset`, which must not be beyond its end.
  void seek(const TopicPartition& partition, Offset offset);
  // Reads a partition from the offset that ListOffsets returns for `time_ms`.
  void seek_to_time(const TopicPartition& partition, std::int64_t time_ms);
  // Stops reading a partition. Responses that are on their way are ignored.
  void remove(const TopicPartition& partition) { cursors_.erase(partition); }
  // Call it after SimKafkaClient::restart().
  void on_restart() { busy_.clear(); }

  [[nodiscard]] bool reads(const TopicPartition& partition) const {
    return cursors_.contains(partition);
  }
  // The next offset to read, if it is known.
  [[nodiscard]] std::optional<Offset> position(const TopicPartition& partition) const;

  // Sends a request to each leader that has none in flight.
  void poll();

 private:
  struct Cursor {
    // Identifies the cursor among all that the fetcher has had.
    std::uint64_t number = 0;
    // Set if the stream is in the history.
    std::optional<ShardKey> shard{};
    // Unset while `time_ms` is being looked up.
    std::optional<Offset> offset{};
    std::int64_t time_ms = kafka::ListOffsets::kEarliest;
    // The timestamp that ListOffsets has reported for the record at `offset`.
    std::optional<std::int64_t> record_time_ms{};
    bool in_flight = false;
  };
  // A partition in a request.
  struct Requested {
    TopicPartition partition;
    std::uint64_t cursor = 0;
    MonotonicTime at;
    // The shard had at least this many acknowledged records.
    Offset end;
  };
  using Fetched = kafka::Fetch::Response::Partition;
  using Listed = kafka::ListOffsets::Response::Partition;

  Cursor& reset_cursor(const TopicPartition& partition);
  void start_at(Cursor& cursor, Offset offset);
  [[nodiscard]] Requested request_for(const TopicPartition& partition, Cursor& cursor) const;
  // Returns the cursor for which the request was sent, or null if it was replaced.
  [[nodiscard]] Cursor* end_request(const Requested& requested);
  // Returns true if `code` is not an error.
  [[nodiscard]] bool check_code(kafka::Code code, const char* request);

  void list_offsets(HostNumber node, const std::vector<Requested>& partitions);
  void on_listed(const Requested& requested, Cursor& cursor, const Listed& listed);
  void fetch(HostNumber node, const std::vector<Requested>& partitions);
  void on_fetched(const Requested& requested, Cursor& cursor, const Fetched& fetched);
  void on_out_of_range(const Requested& requested, Cursor& cursor, const Fetched& fetched);
  void take_batch(const TopicPartition& partition, Cursor& cursor, Bytes batch);
  void add_event(const Cursor& cursor, Tail event, std::span<const Value> values = {});

  Workload& workload_;
  SimKafkaClient& client_;
  // The fetcher's number as a tail in the history.
  const std::uint32_t tail_;
  std::uint64_t cursors_created_ = 0;
  std::map<TopicPartition, Cursor> cursors_;
  // The nodes with a request in flight.
  std::set<HostNumber> busy_;
};

}  // namespace lignum::jepsen
