
#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/proto/counts.pb.h"
#include "net/query/matching.h"
#include "net/query/query.h"
#include "net/routing/routing_table.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/data_group.h"  // IWYU pragma: keep
#include "server/group/group.h"
#include "server/group/group_reader.h"
#include "server/group/meta_group.h"  // IWYU pragma: keep
#include "server/group/requests.h"
#include "server/router.h"
#include "server/service/call.h"
#include "server/service/node.h"
#include "server/service/record_view.h"
#include "server/service/services.h"
#include "storage/format/level.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::server {

namespace {

BatchVerdict judge(const query::Query& query, const Entry& batch) {
  const query::Share share = query.share_of({.earliest = batch.header.event_time_min,
                                             .latest = batch.header.event_time_max,
                                             .levels = batch.header.level_mask});
  if (share != query::Share::kUnknown) return {.wanted = share == query::Share::kAll};
  BatchVerdict verdict{.wanted = true, .bytes = batch.payload.size()};
  auto reader = BatchReader::open(batch.payload.bytes());
  // The client reports what is wrong with it.
  if (!reader) return verdict;
  if (!query.may_match(reader->remaining())) return {.wanted = false, .bytes = verdict.bytes};
  std::vector<FieldView> fields;
  while (true) {
    const auto next = reader->next();
    if (!next) return verdict;
    if (*next == nullptr) break;
    const ReadRecord record = view_of(**next, fields);
    verdict.bytes += record.value.size();
    if (query.matches(record)) return verdict;
  }
  verdict.wanted = false;
  return verdict;
}

// Returns a filter that keeps the batches with a record that matches the query (docs/query.md).
// Returns nothing to apply if this version does not understand the query: the client filters, too.
BatchFilter filter_for(std::string_view query) {
  if (query.empty()) return {};
  auto parsed = query::Query::parse(query);
  if (!parsed) return {};
  return [wanted = std::move(*parsed)](const Entry& batch) { return judge(wanted, batch); };
}

// Counts the records that match a read instead of returning them (wire::CountWish).
//
// Serves a single read. Used by one thread at a time.
class RecordCounter {
 public:
  // Returns null if the read does not ask for counts, or if this version does not understand its
  // query: the client then gets batches, and counts itself.
  [[nodiscard]] static std::unique_ptr<RecordCounter> make(const wire::ReadRequest& request);

  // See BatchFilter. Wants only the batches that the client has to count: those that cannot be
  // decoded, so that it can report what is wrong, and those with too many long values.
  [[nodiscard]] BatchVerdict count(const Entry& batch);
  // The message wire::Counts. Empty if nothing was counted.
  [[nodiscard]] Payload message() const;

 private:
  RecordCounter(const wire::ReadRequest& request, query::Query query);

  void add(RecordGroup group, std::uint64_t records);
  // Counts a batch by its header alone, if all its records match and are in one group.
  [[nodiscard]] bool count_whole(const EntryHeader& batch);

  const query::Query query_;
  const std::uint32_t level_mask_;
  CountBy by_;
  // The records to count: offsets and append times.
  const Offset from_;
  Offset below_{std::numeric_limits<std::uint64_t>::max()};
  TimeUs since_ = std::numeric_limits<TimeUs>::min();
  TimeUs until_ = std::numeric_limits<TimeUs>::max();
  Counts counts_;
  std::size_t message_bytes_ = 0;
  // The groups of a batch's records.
  std::vector<RecordGroup> found_;
};

// Beside it the largest batch fits into a message, too.
constexpr std::size_t kMessageBytesMax = std::size_t{6} << 20;

// No group takes more bytes in the message.
std::size_t encoded_bytes(const RecordGroup& group) {
  constexpr std::size_t kNumbers = 40;
  return kNumbers + (group.value ? group.value->size() : 0);
}

std::unique_ptr<RecordCounter> RecordCounter::make(const wire::ReadRequest& request) {
  if (!request.has_count()) return nullptr;
  auto query = query::Query::parse(request.query());
  if (!query) return nullptr;
  return std::unique_ptr<RecordCounter>(new RecordCounter(request, std::move(*query)));
}

RecordCounter::RecordCounter(const wire::ReadRequest& request, query::Query query)
    : query_(std::move(query)),
      level_mask_(request.level_mask() == 0 ? kLevelMaskAll : request.level_mask()),
      by_{.interval = request.count().interval_us(),
          .level = request.count().level(),
          .field = request.count().field()},
      from_(request.from_offset()) {
  const wire::CountWish& wish = request.count();
  if (wish.has_below_offset()) below_ = Offset(wish.below_offset());
  if (wish.has_since_us()) since_ = wish.since_us();
  if (wish.has_until_us()) until_ = wish.until_us();
}

void RecordCounter::add(RecordGroup group, std::uint64_t records) {
  const auto [place, is_new] = counts_.records.try_emplace(std::move(group));
  place->second += records;
  if (is_new) message_bytes_ += encoded_bytes(place->first);
}

bool RecordCounter::count_whole(const EntryHeader& batch) {
  if (!by_.field.empty()) return false;
  if (by_.level && std::popcount(batch.level_mask) != 1) return false;
  ReadRecord any{.event_time = batch.event_time_min};
  const auto level = static_cast<std::uint8_t>(std::countr_zero(batch.level_mask));
  if (by_.level && level != 0) any.level = Level{level};
  if (by_.interval > 0 && query::interval_start(batch.event_time_min, by_.interval) !=
                              query::interval_start(batch.event_time_max, by_.interval)) {
    return false;
  }
  add(query::group_of(by_, any), batch.record_count);
  return true;
}

BatchVerdict RecordCounter::count(const Entry& batch) {
  const EntryHeader& header = batch.header;
  const Offset end = header.base_offset + header.record_count;
  const query::Share share = query_.share_of({.earliest = header.event_time_min,
                                              .latest = header.event_time_max,
                                              .levels = header.level_mask});
  if (share == query::Share::kNone || header.append_time < since_ || header.append_time >= until_) {
    return {.wanted = false};
  }
  const bool whole = header.base_offset >= from_ && end <= below_ && share == query::Share::kAll &&
                     (header.level_mask & ~level_mask_) == 0;
  if (whole && count_whole(header)) return {.wanted = false};
  BatchVerdict verdict{.wanted = true, .bytes = batch.payload.size()};
  auto reader = BatchReader::open(batch.payload.bytes());
  if (!reader) return verdict;
  if (!query_.may_match(reader->remaining())) return {.wanted = false, .bytes = verdict.bytes};
  // Counted only when all of the batch was read.
  found_.clear();
  std::size_t found_bytes = 0;
  std::vector<FieldView> fields;
  while (true) {
    const auto next = reader->next();
    if (!next) return verdict;
    if (*next == nullptr) break;
    const ReadRecord record = view_of(**next, fields);
    verdict.bytes += record.value.size();
    const bool counts = record.offset >= from_ && record.offset < below_ &&
                        (level_bit(record.level) & level_mask_) != 0 &&
                        (share == query::Share::kAll || query_.matches(record));
    if (!counts) continue;
    const RecordGroup& group = found_.emplace_back(query::group_of(by_, record));
    found_bytes += encoded_bytes(group);
    if (!by_.field.empty() && !group.value) query::note_other_fields(record, counts_);
  }
  if (message_bytes_ + found_bytes > kMessageBytesMax) return verdict;
  for (RecordGroup& group : found_) add(std::move(group), 1);
  verdict.wanted = false;
  return verdict;
}

Payload RecordCounter::message() const {
  wire::Counts message;
  for (const auto& [key, records] : counts_.records) {
    wire::Counts::Group& group = *message.add_groups();
    group.set_time_us(key.time);
    if (key.level) group.set_level(static_cast<std::uint32_t>(*key.level));
    if (key.value) group.set_value(*key.value);
    group.set_records(records);
  }
  for (const std::string& name : counts_.other_fields) message.add_other_fields(name);
  const std::string text = message.SerializeAsString();
  return Payload::copy_of(std::as_bytes(std::span(text)));
}

Answer encode(ReadOutcome outcome) {
  Answer answer;
  wire::ReadReply& reply = *answer.response.mutable_read();
  answer.payload.reserve(outcome.batches.size());
  for (Entry& entry : outcome.batches) {
    wire::BatchInfo& info = *reply.add_batches();
    info.set_base_offset(entry.header.base_offset.value());
    info.set_record_count(entry.header.record_count);
    info.set_append_time_us(entry.header.append_time);
    info.set_level_mask(entry.header.level_mask);
    info.set_bytes(static_cast<std::uint32_t>(entry.payload.size()));
    answer.payload.push_back(std::move(entry.payload));
  }
  reply.set_next_offset(outcome.next.value());
  reply.set_start_offset(outcome.bounds.start.value());
  reply.set_watermark(outcome.bounds.next.value());
  reply.set_closed_time_us(outcome.closed_time);
  if (outcome.next_after) reply.set_next_after_us(*outcome.next_after);
  return answer;
}

void add_counts(const RecordCounter& counter, Answer& answer) {
  Payload message = counter.message();
  if (message.empty()) return;
  answer.response.mutable_read()->set_counts_bytes(static_cast<std::uint32_t>(message.size()));
  answer.payload.push_back(std::move(message));
}

Answer encode(const OffsetsOutcome& outcome) {
  Answer answer;
  wire::OffsetsReply& reply = *answer.response.mutable_offsets();
  reply.set_start_offset(outcome.bounds.start.value());
  reply.set_watermark(outcome.bounds.next.value());
  if (outcome.offset) reply.set_offset(outcome.offset->value());
  reply.set_closed_time_us(outcome.closed_time);
  if (outcome.bounds.last_append) reply.set_watermark_after_us(*outcome.bounds.last_append);
  return answer;
}

}  // namespace

void serve_read(const Router& router, const Call& call, Respond respond) {
  const wire::ReadRequest& wanted = call.request.read();
  const ShardKey shard{.stream = StreamId(wanted.stream()), .shard = ShardNumber(wanted.shard())};
  const auto group = find_group(router, shard);
  if (!group) return respond(failure(group.error()));
  const std::int64_t waits_until =
      router.now().monotonic_us + std::int64_t{wanted.wait_ms()} * 1000;
  const std::shared_ptr<RecordCounter> counter = RecordCounter::make(wanted);
  BatchFilter filter;
  if (counter) {
    filter = [counter](const Entry& batch) { return counter->count(batch); };
  } else {
    filter = filter_for(wanted.query());
  }
  ReadRequest request{.shard = shard,
                      .from = Offset(wanted.from_offset()),
                      .bytes_max = wanted.bytes_max(),
                      .deadline_monotonic_us = std::min(waits_until, call.deadline_monotonic_us),
                      .level_mask = wanted.level_mask() == 0 ? kLevelMaskAll : wanted.level_mask(),
                      .filter = std::move(filter),
                      .close = std::nullopt,
                      .linearizable = wanted.linearizable(),
                      .confirm_by_monotonic_us = call.deadline_monotonic_us};
  if (wanted.has_close_us()) request.close = wanted.close_us();
  if (wanted.has_after_us()) request.after = wanted.after_us();
  auto back = std::make_shared<Respond>(std::move(respond));
  const auto sent = router.on_group(*group, [request, counter, back](DataGroup& data_group) {
    data_group.read(request, [counter, back](std::expected<ReadOutcome, Refusal> outcome) {
      if (!outcome) return (*back)(failure(outcome.error()));
      Answer answer = encode(std::move(*outcome));
      if (counter) add_counts(*counter, answer);
      (*back)(std::move(answer));
    });
  });
  if (!sent) (*back)(failure(sent.error()));
}

void serve_offsets(const Router& router, const Call& call, Respond respond) {
  const wire::OffsetsRequest& wanted = call.request.offsets();
  OffsetsRequest request{
      .shard = {.stream = StreamId(wanted.stream()), .shard = ShardNumber(wanted.shard())},
      .at = std::nullopt,
      .linearizable = wanted.linearizable(),
      .confirm_by_monotonic_us = call.deadline_monotonic_us};
  if (wanted.has_at_us()) request.at = wanted.at_us();
  const auto group = find_group(router, request.shard);
  if (!group) return respond(failure(group.error()));
  auto back = std::make_shared<Respond>(std::move(respond));
  const auto sent = router.on_group(*group, [request, back](DataGroup& data_group) {
    data_group.offsets(request, [back](const std::expected<OffsetsOutcome, Refusal>& outcome) {
      (*back)(outcome ? encode(*outcome) : failure(outcome.error()));
    });
  });
  if (!sent) (*back)(failure(sent.error()));
}

namespace {

Answer encode(GroupBatches found) {
  Answer answer;
  wire::ReadGroupReply& reply = *answer.response.mutable_read_group();
  reply.set_closed_time_us(found.closed_time);
  reply.set_next_after_us(found.next_after);
  answer.payload.reserve(found.batches.size());
  for (Entry& entry : found.batches) {
    const EntryHeader& header = entry.header;
    wire::GroupBatch& batch = *reply.add_batches();
    batch.set_stream(header.shard.stream.value());
    batch.set_shard(header.shard.shard.value());
    batch.set_base_offset(header.base_offset.value());
    batch.set_record_count(header.record_count);
    batch.set_append_time_us(header.append_time);
    batch.set_level_mask(header.level_mask);
    batch.set_event_min_ms(header.event_time_min);
    batch.set_event_max_ms(header.event_time_max);
    batch.set_bytes(header.payload_bytes);
    batch.set_crc(header.payload_crc);
    answer.payload.push_back(std::move(entry.payload));
  }
  return answer;
}

Answer encode(const GroupStatePage& page, const std::string& cluster_key) {
  Answer answer;
  wire::ReadGroupReply& reply = *answer.response.mutable_read_group();
  reply.set_closed_time_us(page.closed_time);
  reply.set_more(page.more);
  reply.set_applied(page.applied.value());
  reply.set_command_version(net::kCommandVersion);
  reply.set_cluster_key(cluster_key);
  const std::string bytes = page.state.SerializeAsString();
  answer.payload.push_back(Payload::copy_of(std::as_bytes(std::span(bytes))));
  return answer;
}

void read(GroupReader& reader, const wire::ReadGroupRequest& wanted, std::int64_t deadline,
          const std::string& cluster_key, const std::shared_ptr<Respond>& back) {
  if (wanted.has_batches()) {
    const GroupBatchesRequest request{.after = wanted.batches().after_us(),
                                      .until = wanted.batches().until_us(),
                                      .deadline_monotonic_us = deadline};
    return reader.batches(request, [back](std::expected<GroupBatches, Refusal> found) {
      (*back)(found ? encode(std::move(*found)) : failure(found.error()));
    });
  }
  if (wanted.has_state()) {
    return reader.state(wanted.state().after_key(), deadline,
                        [back, cluster_key](const std::expected<GroupStatePage, Refusal>& page) {
                          (*back)(page ? encode(*page, cluster_key) : failure(page.error()));
                        });
  }
  reader.closed_time(deadline,
                     [back, now = reader.now()](const std::expected<TimeUs, Refusal>& time) {
                       if (!time) return (*back)(failure(time.error()));
                       Answer answer;
                       answer.response.mutable_read_group()->set_closed_time_us(*time);
                       answer.response.mutable_read_group()->set_now_us(now);
                       (*back)(std::move(answer));
                     });
}

}  // namespace

void serve_read_group(const Router& router, const NodeFacts& facts, const Call& call,
                      Respond respond) {
  auto back = std::make_shared<Respond>(std::move(respond));
  const auto use = [wanted = call.request.read_group(), deadline = call.deadline_monotonic_us,
                    cluster_key = facts.cluster_key(), back](Group& group) {
    read(group.reader_of_all(), wanted, deadline, cluster_key, back);
  };
  const GroupId group(call.request.read_group().group());
  if (group == kMetaGroup) return router.on_meta(use);
  const auto sent = router.on_group(group, use);
  if (!sent) (*back)(failure(sent.error()));
}

}  // namespace lignum::server
