// The Fetch API. Batches are sent exactly as they are stored, except for erased records.

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/access/access_table.h"
#include "server/access/rate_limits.h"
#include "server/group/data/data_group.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/requests.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/request_context.h"
#include "server/service/call.h"
#include "server/service/quota.h"
#include "server/service/shard_section_routing.h"
#include "server/state/meta/stream_config.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch.h"

namespace lignum::server::kafka {

namespace {

using Fetched = Fetch::Response::Partition;
using Read = std::expected<ReadOutcome, Refusal>;

constexpr std::size_t kFetchBytesMax = std::size_t{8} << 20;
// The throttle time for a client whose reply is empty for lack of memory.
constexpr std::int32_t kNoMemoryMs = 200;
// Shards that are read together.
constexpr std::size_t kReadsAtOnceMax = 8;
constexpr std::int32_t kWaitMaxMs = 60'000;
// Offloaded records delay the other partitions of a request at most this long, which is also the
// default of Kafka's remote.fetch.max.wait.ms.
constexpr Duration kStoreWait = 500 * kMillisecond;
// A group scans all its waiting reads at each deadline, so deadlines are rounded to this grid.
constexpr Duration kDeadlineGrid = 50 * kMillisecond;

std::size_t size_from(std::int32_t bytes) { return static_cast<std::size_t>(std::max(bytes, 0)); }

// Serves one Fetch request. It polls the watermarks of all its shards, and waits if none has new
// records. Then it reads those that do, in request order, until the reply is full. It repeats both
// steps while it has fewer bytes than the client's minimum.
class Fetching : public std::enable_shared_from_this<Fetching> {
 public:
  explicit Fetching(Job<Fetch>& job) : job_(job) {}

  void begin() {
    each_partition(job_, job_.request.topics, job_.response.topics,
                   [this, seen = std::set<ShardKey>()](const Fetch::Partition& requested,
                                                       Fetched& response, ShardKey shard) mutable {
                     if (!seen.insert(shard).second) {
                       response.error = Code::kInvalidRequest;
                     } else if (requested.offset < 0) {
                       response.error = Code::kOffsetOutOfRange;
                     } else {
                       add_part(requested, response, shard);
                     }
                   });
    job_.then([self = shared_from_this()] { self->start_polling(); });
  }

 private:
  struct Part {
    // The stored key of the newest section, its group, and where it begins.
    ShardKey shard;
    GroupId group;
    Offset first;
    // Where the oldest section began.
    Offset oldest;
    // The first offset that the reply does not have.
    Offset next;
    // The client's byte limit for this partition, minus the bytes already in the reply.
    std::size_t capacity = 0;
    bool tiered = false;
    // Whether it has had its turn since the last poll().
    bool was_read = false;
    Fetched* response = nullptr;
    [[nodiscard]] bool has_new_records() const {
      return response->error == Code::kNone && std::cmp_greater(response->watermark, next.value());
    }
  };

  struct PartRead {
    // Into parts_.
    std::size_t index = 0;
    std::shared_ptr<net::Grant> memory;
    std::optional<Read> read{};
  };

  void add_part(const Fetch::Partition& requested, Fetched& response, ShardKey shard) {
    const net::StreamRoute& stream = *job_.table().find(shard.stream);
    const net::Section newest = job_.router().newest_section(stream, shard.shard);
    by_group_[newest.group].push_back(parts_.size());
    parts_.push_back({.shard = net::stored_key(shard, newest.number),
                      .group = newest.group,
                      .first = newest.first,
                      .oldest = stream.oldest(shard.shard).first,
                      .next = Offset(static_cast<std::uint64_t>(requested.offset)),
                      .capacity = size_from(requested.bytes_max),
                      .tiered = is_tiered(stream),
                      .response = &response});
  }

  [[nodiscard]] ReadRequest request_for(const Part& part) const {
    return {.shard = part.shard,
            .from = std::max(part.next, part.first),
            .close = std::nullopt,
            .confirm_by = job_.now() + Exchange::kCallTimeout,
            .account = job_.link().account,
            .abandoned = job_.link().closed,
            .store_deadline = store_deadline_};
  }

  // Notes the bounds of the shard, or the error.
  void note(const Part& part, const std::optional<Read>& read) {
    Fetched& response = *part.response;
    const auto bounds = !read ? std::nullopt : *read ? (*read)->bounds : read->error().bounds;
    if (bounds) {
      response.watermark = response.stable_offset = static_cast<std::int64_t>(bounds->next.value());
      // Only an older section may know the start. A guess would be harmful: after an error
      // librdkafka resumes at this offset without a lookup, and would hit the same error forever.
      const bool known = bounds->start > part.first || part.oldest >= part.first;
      response.start_offset = known ? static_cast<std::int64_t>(bounds->start.value()) : -1;
    }
    if (read && *read) return;
    complete_ = true;
    // Records that are already in the reply count. The next request meets the error again.
    if (!response.records.buffers.empty()) return;
    // The download continues, and the next request gets its records.
    if (read && read->error().awaits_store) return;
    response.error = read ? code_of(read->error().error.code()) : Code::kNotLeaderOrFollower;
    // Older clients do not know the code.
    if (response.error == Code::kKafkaStorageError && job_.header().version < 6) {
      response.error = Code::kNotLeaderOrFollower;
    }
  }

  void start_polling() {
    store_deadline_ = job_.now() + kStoreWait;
    limit_ = std::min(size_from(job_.request.bytes_max), kFetchBytesMax);
    const Duration wait = std::min(job_.request.wait_ms, kWaitMaxMs) * kMillisecond;
    std::size_t requested = 0;
    for (const auto& topic : job_.request.topics) requested += topic.partitions.size();
    // Errors are reported at once.
    if (job_.request.bytes_min > 0 && parts_.size() == requested) deadline_ = job_.now() + wait;
    if (deadline_ > MonotonicTime() && wait >= 2 * kDeadlineGrid) {
      deadline_ -= deadline_.time_since_epoch() % kDeadlineGrid;
    }
    job_.on_stop_waiting([weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->stop_waiting();
    });
    poll();
  }

  void poll() {
    if (job_.link().draining) deadline_ = MonotonicTime();
    wait_cancelled_ = std::make_shared<std::atomic<bool>>(false);
    polling_ = parts_.size();
    for (Part& part : parts_) part.was_read = false;
    for (const auto& [group, indexes] : by_group_) {
      std::vector<std::pair<ReadRequest, Exchange::Completion<Read>>> reads;
      reads.reserve(indexes.size());
      for (const std::size_t index : indexes) {
        ReadRequest request = request_for(parts_[index]);
        // With records of an older section to read, there is nothing to wait for.
        if (request.from == parts_[index].next) request.deadline = deadline_;
        request.bounds_only = true;
        // The group does not pace a consumer that is behind by a full reply.
        request.bytes_max = std::min(parts_[index].capacity, limit_);
        request.canceled = wait_cancelled_;
        reads.emplace_back(std::move(request),
                           job_.back<Read>([this, index](const std::optional<Read>& read) {
                             note(parts_[index], read);
                             --polling_;
                             cancel_wait();
                           }));
      }
      // A read that is dropped, here or because the group is elsewhere, reports
      // NOT_LEADER_OR_FOLLOWER. A consumer would otherwise stay with a former leader until it
      // refreshes its metadata.
      if (job_.router().fitter_leader(group)) continue;
      static_cast<void>(
          job_.router().on_group(group, [reads = std::move(reads)](DataGroup& data) mutable {
            for (auto& [request, back] : reads) data.read(request, std::move(back));
          }));
    }
    job_.then([self = shared_from_this()] {
      // The deadline has passed, or too many reads wait.
      if (std::ranges::none_of(self->parts_, &Part::has_new_records)) self->complete_ = true;
      self->read_from(0);
    });
  }

  // Cancels the reads that are still waiting, because a group limits their number.
  void cancel_wait() {
    if (polling_ == 0 || wait_cancelled_->exchange(true) || deadline_ == MonotonicTime()) return;
    for (const auto& [group, indexes] : by_group_) {
      std::vector<ShardKey> shards;
      shards.reserve(indexes.size());
      for (const std::size_t index : indexes) shards.push_back(parts_[index].shard);
      static_cast<void>(job_.router().on_group(
          group, [shards = std::move(shards)](DataGroup& data) { data.wake_reads(shards); }));
    }
  }

  void stop_waiting() {
    cancel_wait();
    deadline_ = MonotonicTime();
  }

  // Reads the next few parts that have new records.
  void read_from(std::size_t index) {
    std::size_t planned = bytes_;
    wave_.clear();
    for (; index < parts_.size() && !full_ && wave_.size() < kReadsAtOnceMax; ++index) {
      Part& part = parts_[index];
      if (part.was_read || !part.has_new_records()) continue;
      if (planned >= limit_ && planned > 0) break;
      ReadRequest request = request_for(part);
      request.bytes_max = std::max<std::size_t>(1, std::min(part.capacity, limit_ - planned));
      planned += request.bytes_max;
      // Each read has its own grant, because the groups run on different reactors.
      auto memory =
          job_.link().shared->options.budgets.memory.try_acquire({.name = job_.link().account}, 0);
      if (!memory) break;
      request.memory = std::make_shared<net::Grant>(*std::move(memory));
      auto back = job_.back<Read>([this, slot = wave_.size()](std::optional<Read> read) {
        wave_[slot].read = std::move(read);
      });
      part.was_read = true;
      wave_.push_back({.index = index, .memory = request.memory});
      if (part.next < part.first) {
        read_older(part, request, std::move(back));
        continue;
      }
      static_cast<void>(job_.router().on_group(
          part.group, [request, back = std::move(back)](DataGroup& data) mutable {
            data.read(request, std::move(back));
          }));
    }
    job_.then([self = shared_from_this(), index] { self->after_wave(index); });
  }

  // The node's own service finds the older sections of a shard that has moved.
  void read_older(const Part& part, const ReadRequest& request, Exchange::Completion<Read> back) {
    // Only the deadline limits another node's wait for the store. It must also allow for the hop.
    Call call{.request = {},
              .payload = {},
              .deadline = job_.now() + (part.tiered ? 2 * kStoreWait : Exchange::kCallTimeout),
              .account = {.name = job_.link().account},
              .memory = request.memory};
    wire::ReadRequest& wanted = *call.request.mutable_read();
    wanted.set_stream(part.shard.stream.value());
    wanted.set_shard(net::shard_of(part.shard).shard.value());
    wanted.set_from_offset(part.next.value());
    wanted.set_bytes_max(static_cast<std::uint32_t>(request.bytes_max));
    ReadOutcome outcome;
    outcome.bounds = {.start = part.first,
                      .next = Offset(static_cast<std::uint64_t>(part.response->watermark))};
    serve_in_sections(job_.router(), std::move(call),
                      [outcome, back = std::move(back)](ServiceReply response) mutable {
                        if (auto error = net::failure_of(response.response)) {
                          const Offset readable(response.response.failure().readable_offset());
                          return back(Read(std::unexpect, Refusal{.error = *std::move(error),
                                                                  .readable_from = readable}));
                        }
                        for (const wire::BatchInfo& info : response.response.read().batches()) {
                          Entry batch;
                          batch.header.base_offset = Offset(info.base_offset());
                          batch.header.record_count = info.record_count();
                          batch.payload = std::move(response.payload[outcome.batches.size()]);
                          outcome.batches.push_back(std::move(batch));
                        }
                        back(Read(std::move(outcome)));
                      });
  }

  // The protocol cannot report a gap, so accepted losses are skipped like compacted records.
  // Returns true if the part must be read again.
  static bool skip_accepted_loss(Part& part, const std::optional<Read>& read) {
    if (!read || *read || !is_accepted_loss(read->error().error)) return false;
    const Offset readable = read->error().readable_from.value_or(part.next);
    if (readable <= part.next) return false;
    part.next = readable;
    part.was_read = false;
    return true;
  }

  void after_wave(std::size_t next_index) {
    bool was_short = false;
    for (auto& [index, memory, read] : wave_) {
      Part& part = parts_[index];
      if (read && !*read && read->error().error.code() == Errc::kOverloaded) {
        was_short = true;
        continue;
      }
      if (skip_accepted_loss(part, read)) {
        next_index = std::min(next_index, index);
        continue;
      }
      note(part, read);
      const std::size_t before = bytes_;
      if (read && *read) take(part, (*read)->batches, *memory);
      // The reply takes over what the read has reserved.
      job_.memory.overdraw(bytes_ - before);
      memory.reset();
      // The reply cannot have all that there is.
      if (part.has_new_records()) complete_ = true;
    }
    full_ = full_ || was_short;
    complete_ = complete_ || full_;
    if (!wave_.empty()) return read_from(next_index);
    const bool enough = bytes_ >= std::min(size_from(job_.request.bytes_min), limit_);
    if (complete_ || enough || job_.now() >= deadline_) return finish();
    poll();
  }

  void take(Part& part, std::vector<Entry>& batches, net::Grant& memory) {
    std::size_t needed = 0;
    std::vector<Payload>& taken = part.response->records.buffers;
    for (Entry& batch : batches) {
      const std::size_t size = batch.payload.size();
      // The first batch of a partition may exceed its limit, and that of the reply all limits.
      if (size > part.capacity && !taken.empty()) return;
      needed += size;
      // The batches that another node has sent are not reserved yet.
      full_ = full_ || (bytes_ > 0 && bytes_ + size > limit_) ||
              (needed > memory.units() && !memory.grow(needed - memory.units()));
      if (full_) return;
      if (job_.header().version < 10 && is_zstd(batch)) {
        if (taken.empty()) part.response->error = Code::kUnsupportedCompressionType;
        complete_ = true;
        return;
      }
      bytes_ += size;
      part.capacity -= std::min(part.capacity, size);
      part.next = batch.header.base_offset + batch.header.record_count;
      taken.push_back(std::move(batch.payload));
    }
  }

  [[nodiscard]] static bool is_zstd(const Entry& batch) {
    const auto header = parse_batch_header(batch.payload.bytes());
    return header && header->codec() == Codec::kZstd;
  }

  void finish() {
    for (auto& topic : job_.response.topics) {
      const bool has_records = std::ranges::any_of(topic.partitions, [](const Fetched& response) {
        return !response.records.buffers.empty();
      });
      if (!has_records) continue;
      // The permission may have been revoked in the meantime.
      const auto allowed = job_.check({.permission = Permission::kRead, .name = topic.name});
      for (Fetched& response : topic.partitions) {
        if (!allowed) response = {.partition = response.partition, .error = allowed.error().code};
        charge_read(job_.broker().node, job_.link().caller, response.records.buffers);
      }
    }
    const bool starved = full_ && bytes_ == 0;
    // Some clients repeat a failed fetch at once, and the store may be down for hours.
    const bool failed = bytes_ == 0 && std::ranges::any_of(parts_, [](const Part& part) {
                          return part.tiered && part.response->error != Code::kNone;
                        });
    if (starved || failed) job_.link().fetch_from = job_.now() + kNoMemoryMs * kMillisecond / 2;
    job_.response.throttle_ms = starved ? kNoMemoryMs : job_.throttle_ms(RateLimits::Flow::kRead);
  }

  Job<Fetch>& job_;
  // In the order of the request.
  std::vector<Part> parts_;
  // Indexes into parts_.
  std::map<GroupId, std::vector<std::size_t>> by_group_;
  std::size_t limit_ = 0;
  // The epoch if it does not wait.
  MonotonicTime deadline_;
  MonotonicTime store_deadline_;
  // For the current poll(): the number of shards that have not replied, and the flag that cancels
  // their wait.
  std::size_t polling_ = 0;
  std::shared_ptr<std::atomic<bool>> wait_cancelled_;
  // The parts that are being read, and the results.
  std::vector<PartRead> wave_;
  std::size_t bytes_ = 0;
  // Nothing more fits into the reply.
  bool full_ = false;
  // There is no point in waiting for more.
  bool complete_ = false;
};

}  // namespace

void serve(Job<Fetch>& job) { std::make_shared<Fetching>(job)->begin(); }

}  // namespace lignum::server::kafka
