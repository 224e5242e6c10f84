// ListOffsets: the start and the end of a partition, and the first record at or after a time.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/request_context.h"
#include "server/service/call.h"
#include "server/service/search.h"
#include "server/service/shard_section_routing.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::server::kafka {

namespace {

using Listed = ListOffsets::Response::Partition;

// Finds, for each partition of one request, the first record whose own timestamp is at or after a
// time. That is an ordinary search with a limit of one, so it uses the search index and passes
// through all sections of a moved shard. Timestamps need not rise with the offsets.
class TimeSearch : public std::enable_shared_from_this<TimeSearch> {
 public:
  // Partitions that are searched together. Each holds one reply of a read.
  static constexpr std::size_t kAtOnceMax = 4;
  // The time limit of the whole request. Partitions that are not done by then get error 7.
  static constexpr Duration kTimeLimit = 60 * kSecond;

  struct Part {
    ShardKey shard;
    std::int64_t time_ms = 0;
    // The offsets that are still to be searched: [from, end).
    std::uint64_t from = 0, end = 0;
    Listed* response = nullptr;
  };

  explicit TimeSearch(Exchange& exchange)
      : exchange_(exchange), deadline_(exchange.now() + kTimeLimit) {}

  void add(const Part& part) { parts_.push_back(part); }

  // Call it once, after the last add().
  void run() {
    for (std::size_t i = 0; i < kAtOnceMax; ++i) begin_next();
  }

 private:
  // A step ends with this much work after its first match.
  static constexpr std::uint32_t kStepBytes = std::uint32_t{128} << 10;

  // The query language is exact to the millisecond only up to the year 2255. For later times the
  // query matches more, and find_record() decides.
  static constexpr std::int64_t kExactMsMax = 4'000'000'000'000;
  static std::string query_from(std::int64_t time_ms) {
    const std::int64_t from = std::min(time_ms, kExactMsMax);
    return fmt::format("_time:>=@{}.{:03}", from / 1000, from % 1000);
  }

  void begin_next() {
    while (started_ < parts_.size()) {
      if (read_on(parts_[started_++])) return;
    }
  }

  // Starts the next step. Returns false if the part is done.
  bool read_on(Part& part) {
    if (part.response->error != Code::kNone || part.response->offset >= 0 ||
        part.from >= part.end) {
      return false;
    }
    const ConnectionState& link = exchange_.link();
    if (exchange_.now() >= deadline_ || link.draining) {
      part.response->error = link.draining ? Code::kNotLeaderOrFollower : Code::kRequestTimedOut;
      return false;
    }
    // Covers the batches of a step until this connection has had its turn to examine them.
    const auto memory = std::make_shared<net::Grant>(
        link.shared->options.budgets.memory.try_acquire({.name = link.account}, 0).value());
    Call call{.request = {},
              .payload = {},
              .deadline = deadline_,
              .caller = link.caller,
              .cancelled = link.closed,
              .account = {.name = link.account},
              .memory = memory};
    wire::ReadRequest& read = *call.request.mutable_read();
    read.set_stream(part.shard.stream.value());
    read.set_shard(part.shard.shard.value());
    read.set_from_offset(part.from);
    read.set_bytes_max(kStepBytes);
    read.set_query(query_from(part.time_ms));
    // All later records match too, so the node would download offloaded ones in advance.
    read.set_reads_until_us(to_micros(std::min(part.time_ms, kExactMsMax) * kMillisecond));
    call.search = Search::of(exchange_.broker().node, call);
    // Not through call_node(): the client gets no records, so its read quota is not charged.
    serve_in_sections(
        exchange_.router(), std::move(call),
        exchange_.back<ServiceReply>(
            [self = shared_from_this(), &part, memory](std::optional<ServiceReply> response) {
              take(part, std::move(response).value_or(failure(Errc::kNotLeader, "no reply")));
              if (!self->read_on(part)) self->begin_next();
            }));
    return true;
  }

  static void take(Part& part, const ServiceReply& response) {
    const std::uint64_t from = part.from;
    const auto error = net::failure_of(response.response);
    if (error && error->code() != Errc::kTrimmed) {
      // Clients do not expect "out of range" here. It can only mean that this replica is behind.
      const Code code = code_of(error->code());
      part.response->error = code == Code::kOffsetOutOfRange ? Code::kNotLeaderOrFollower : code;
      return;
    }
    for (const Payload& batch : response.payload) {
      if (!find_record(part, batch.bytes())) part.response->error = Code::kKafkaStorageError;
      if (part.response->error != Code::kNone || part.response->offset >= 0) return;
    }
    // Retention may have deleted records meanwhile.
    part.from =
        error ? response.response.failure().start_offset() : response.response.read().next_offset();
    if (part.from <= from) part.response->error = Code::kNotLeaderOrFollower;
  }

  // Fills in the response if the batch has a matching record. Fails if it cannot be decoded.
  static Result<void> find_record(const Part& part, Bytes batch) {
    TRY_ASSIGN(reader, BatchReader::open(batch));
    while (true) {
      TRY_ASSIGN(record, reader.next());
      if (record == nullptr) return {};
      // A trim may end inside a batch.
      if (record->timestamp < part.time_ms || record->offset.value() < part.from) continue;
      part.response->offset = static_cast<std::int64_t>(record->offset.value());
      part.response->time_ms = record->timestamp;
      return {};
    }
  }

  Exchange& exchange_;
  const MonotonicTime deadline_;
  std::vector<Part> parts_;
  std::size_t started_ = 0;
};

void note_bounds(TimeSearch::Part part, const wire::Response& reply, TimeSearch& search) {
  const wire::OffsetsReply& bounds = reply.offsets();
  if (const auto error = net::failure_of(reply)) {
    part.response->error = code_of(error->code());
  } else if (part.time_ms < 0) {
    const bool latest = part.time_ms == ListOffsets::kLatest;
    part.response->offset =
        static_cast<std::int64_t>(latest ? bounds.watermark() : bounds.start_offset());
  } else {
    part.from = bounds.start_offset();
    part.end = bounds.watermark();
    search.add(part);
  }
}

// `mentions` says how often the request names each shard.
void look_up_offsets(Job<ListOffsets>& job, std::vector<TimeSearch::Part> parts,
                     std::map<ShardKey, std::size_t> mentions) {
  const auto search = std::make_shared<TimeSearch>(job);
  const std::size_t count = parts.size();
  job.for_each_index(count, [&job, search, parts = std::move(parts),
                             mentions = std::move(mentions)](std::size_t i) {
    const TimeSearch::Part& part = parts[i];
    // As in Kafka. It also limits the searches that one request can cause.
    if (mentions.at(part.shard) > 1) part.response->error = Code::kInvalidRequest;
    if (part.time_ms < ListOffsets::kEarliest) part.response->error = Code::kUnsupportedVersion;
    if (part.response->error != Code::kNone) return;
    wire::Request request;
    wire::OffsetsRequest& offsets = *request.mutable_offsets();
    offsets.set_stream(part.shard.stream.value());
    offsets.set_shard(part.shard.shard.value());
    // A program that reads up to the end must not miss what was just acknowledged.
    offsets.set_linearizable(true);
    job.call_node(std::move(request), {}, [part, search](const wire::Response& reply) {
      note_bounds(part, reply, *search);
    });
  });
  job.then([search] { search->run(); });
}

}  // namespace

void serve(Job<ListOffsets>& job) {
  const auto parts = std::make_shared<std::vector<TimeSearch::Part>>();
  const auto mentions = std::make_shared<std::map<ShardKey, std::size_t>>();
  each_partition(
      job, job.request.topics, job.response.topics,
      [parts, mentions](const ListOffsets::Partition& requested, Listed& response, ShardKey shard) {
        parts->push_back({.shard = shard, .time_ms = requested.time_ms, .response = &response});
        ++(*mentions)[shard];
      });
  job.then(
      [&job, parts, mentions] { look_up_offsets(job, std::move(*parts), std::move(*mentions)); });
}

}  // namespace lignum::server::kafka
