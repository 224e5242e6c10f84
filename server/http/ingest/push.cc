#include "server/http/ingest/push.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <xxhash.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <functional>
#include <future>
#include <map>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/client.h"
#include "net/client/producer/producer.h"
#include "net/ingest/ingest_rules.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/rule_runner.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/client_credentials.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/base/stream_validation.h"
#include "server/group/router.h"
#include "server/http/authorized_client.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/http_server.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/ingest/request_appender.h"
#include "server/http/ingest/service_name.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/http/tenants.h"
#include "server/replica/node_fitness.h"
#include "server/service/dead_shards.h"
#include "server/service/dispatch.h"
#include "server/service/node_ingest_rules.h"  // IWYU pragma: keep
#include "server/state/meta/stream_config.h"
#include "storage/format/byte_order.h"
#include "storage/format/compression.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_fields.h"
#include "storage/parse/json_members.h"
#include "storage/parse/line_parser.h"
#include "storage/text/stream_template.h"

namespace lignum::server::http {

namespace {

// If the fields leave no space for the message, moves them into the message, which can be stored in
// parts. The fields added by tag_tenant() stay.
void reserve_capacity(Record& record) {
  if (ingest::RecordSplitter::check(record)) return;
  std::size_t retained = 0;
  for (const std::string_view name : {kNanosHeader, kTenantField}) {
    const bool tagged = retained < record.fields.size() && record.fields[retained].name == name &&
                        record.fields[retained].value.size() <= kTenantBytesMax;
    if (tagged) ++retained;
  }
  for (const Field& field : std::span(record.fields).subspan(retained)) {
    const std::string line = "\n" + field.name + "=" + field.value;
    const std::vector<std::byte> bytes = to_bytes(line);
    record.value.insert(record.value.end(), bytes.begin(), bytes.end());
  }
  record.fields.resize(retained);
}

// Runs the selected ingest rules on a record, and charges the memory by which it grows. Returns
// false if it is dropped.
Result<bool> apply_rules_to(Record& record, const ServiceGuess& service, ingest::RuleRunner& runner,
                            std::size_t growth_max, net::MemoryMeter& memory) {
  const std::size_t charged = memory_of(record);
  const std::string guessed = service.is_added() ? record.fields.back().value : "";
  TRY_ASSIGN(outcome, runner.apply(record, {.growth_max = growth_max}));
  service.remove_if_hidden(guessed, record);
  TRY(memory.add(std::max(memory_of(record), charged) - charged));
  return outcome != ingest::RuleRunner::Outcome::kDropped;
}

auto slice_of(auto& lines, std::size_t begin, std::size_t end) {
  return std::ranges::subrange(lines.begin() + static_cast<std::ptrdiff_t>(begin),
                               lines.begin() + static_cast<std::ptrdiff_t>(end));
}

// Appends the records of one request to one stream, idempotently.
//
// The batches, their IDs and their shard depend only on the records, and a shard deduplicates such
// batches (docs/design/0015-content-ids.md). So the request may be retried on any node, even while
// the first attempt is still in progress. The exception is a batch that changes a document which
// this node remembers: only this node recognizes its retry.
// In a stream that diverts pushes, the shard also depends on which shards are dead.
//
// The records count as they were received. Ingest rules only replace what is sent for each of them,
// so a retry is recognized even if the rules have changed.
//
// A record above the size limit has batches of its own. The ID of the last one depends only on the
// received record, but the other IDs and partial_id also depend on the rules' result. So exactly
// one version of the record is completed, and it has no part of another.
//
// Used by one thread.
class ContentAppend {
 public:
  // The size at which a batch is closed. Its last record may make it twice as large.
  static constexpr std::size_t kBatchBytes = std::size_t{1} << 20;

  struct Options {
    Deduplication deduplication = Deduplication::kById;
    // A value other than 0 makes the batches differ from equal ones of another request.
    std::uint64_t salt = 0;
    // Makes each part of a long record a line, as version 1.0 does, whose nodes may get the retry.
    // apply_rules() must not be called then.
    bool splits_first = false;
    // Not empty if a rule hides something. All nodes must have the same value.
    std::string secret;
  };

  // `backend` must outlive this object.
  ContentAppend(const HandlerContext& backend, const KnownStream& stream, Options options)
      : stream_(stream),
        router_(backend.node.router),
        recent_(backend.recent_lines),
        options_(std::move(options)) {}

  // All records are added before the first batch is sent. Those over the size limit are stored in
  // parts.
  void add(PushRecord record);
  // Leaves out the lines that were appended before and still exist. `name` is that of the stream.
  // Adds those with an ID to `duplicates`.
  [[nodiscard]] Result<void> skip_known(net::AdminClient& client, const std::string& name,
                                        std::vector<std::uint32_t>& duplicates);
  // Runs the selected rules, after skip_known(). Fails only for lack of memory.
  [[nodiscard]] Result<void> apply_rules(ingest::RuleRunner& runner, net::MemoryMeter& memory);

  // Sends the next batch; returns false if there is none. The previous batch must have completed.
  // Batches that consist only of skipped lines are not sent.
  [[nodiscard]] Result<bool> send(net::AdminClient& client);
  // Blocks until the batch has its outcome. A permanent rejection only sets rejection() and ends
  // this stream, because the sender will not repeat the records of the request's other streams.
  // Fails with kUnknownOutcome as soon as a retry would be diverted from this shard.
  [[nodiscard]] Result<void> wait();
  [[nodiscard]] const std::optional<Error>& rejection() const { return rejection_; }
  // The number of records that are known to be in the log.
  [[nodiscard]] std::uint64_t appended() const { return appended_; }

 private:
  // Other batches can reach the same size.
  static constexpr std::size_t kPartsPerBatch = 2;
  // Larger pushes are spread by their content, so that a busy sender can use all shards.
  static constexpr std::size_t kSmallPushBytes = std::size_t{256} << 10;

  struct Line {
    Record record;
    // A hash of the record as it was sent.
    std::uint64_t fingerprint = 0;
    // Only the last part of a record has the ID, so that a record is not known until it is
    // complete.
    std::optional<DocumentId> id{};
    // The number of lines, ending with this one, that are skipped together.
    std::uint32_t parts = 1;
    bool skipped = false;
    // True if the line is the last of its batch, even if more follow.
    bool ends_batch = false;
    // True if the record was above the size limit when it was received.
    bool is_long = false;
    // Identifies the batch with the previous version of the document, or is 0 if none is known.
    std::uint64_t predecessor = 0;
    ServiceGuess service = {};
  };

  void add_line(Record&& record, std::uint64_t fingerprint, bool is_long);
  // Returns what readers may see of a hash of the received text. With the hash itself, they could
  // test their guesses at a masked secret.
  [[nodiscard]] std::uint64_t conceal(std::uint64_t hash) const;
  // Returns the shard of the records while all shards work.
  [[nodiscard]] ShardNumber home_shard() const;
  // Returns `shard`, or its replacement if it is dead and the records may be diverted.
  [[nodiscard]] ShardNumber divert(ShardNumber shard) const;
  // Returns the end of the batch that begins with this line.
  [[nodiscard]] std::size_t batch_end(std::size_t begin) const;
  // Moves the record of a line to parts_, and sets parts_hash_.
  void split(std::size_t line);
  // Moves up to `count` of parts_ to the batch.
  [[nodiscard]] Result<void> encode_parts(std::size_t count, BatchBuilder& batch);
  // Adds a line to the batch, or the first parts of a long one.
  [[nodiscard]] Result<void> encode(std::size_t line, BatchBuilder& batch);
  // Identifies the batch that is being sent.
  [[nodiscard]] std::uint64_t batch_hash() const;
  // Returns the line's key in recent_, or nothing if it is not tracked.
  [[nodiscard]] std::optional<std::uint64_t> key_of(const Line& line) const {
    if (options_.deduplication == Deduplication::kByContent) return line.fingerprint;
    return line.id ? std::optional(line.id->hash) : std::nullopt;
  }
  // Returns the position of the record that was last appended with `key`, if it still exists.
  [[nodiscard]] Result<std::optional<RecentLines::Position>> find_stored(std::uint64_t key,
                                                                         net::AdminClient& client,
                                                                         const std::string& name);
  // Adds to starts_ the shards that one node has: any node, or one with a replica of `shard`.
  [[nodiscard]] Result<void> fetch_starts(net::AdminClient& client, const std::string& name,
                                          std::optional<ShardKey> shard);

  const KnownStream stream_;
  const Router& router_;
  RecentLines& recent_;
  const Options options_;
  // The first offsets of the shards, during skip_known(). Empty for a shard that has not answered.
  std::map<ShardNumber, std::optional<Offset>> starts_;
  std::deque<Line> lines_;
  // The unsent parts of a record, and a hash of that record before and after the rules.
  std::vector<Record> parts_;
  std::uint64_t parts_hash_ = 0;
  // The size of the lines after the last full batch.
  std::size_t open_bytes_ = 0;
  // The batch that was sent last.
  std::size_t begin_ = 0;
  std::size_t end_ = 0;
  std::uint64_t appended_ = 0;
  // These describe the records as they were received. The hashes are those of the first one.
  std::uint64_t content_hash_ = 0;
  std::uint64_t labels_hash_ = 0;
  std::size_t received_bytes_ = 0;
  bool has_ids_ = false;
  // Chosen for the first batch. The others follow it, so that the records stay in order.
  ShardNumber shard_;
  std::future<net::CallResult> reply_;
  std::optional<Error> rejection_;
};

// Equal only for records with the same time, level, text, fields and ID.
std::uint64_t fingerprint_of(StreamId stream, const PushRecord& sent) {
  fmt::basic_memory_buffer<char, 2048> all;
  const auto add = [&all](std::string_view part) {
    const fmt::format_int size(part.size());
    all.append(std::string_view(size.data(), size.size()));
    all.push_back(':');
    all.append(part);
  };
  add(fmt::format("{} {} {}", stream.value(), sent.time_ns.value_or(0),
                  sent.record.level ? static_cast<int>(*sent.record.level) : 0));
  const std::vector<std::byte>& value = sent.record.value;
  add({reinterpret_cast<const char*>(value.data()), value.size()});
  for (const Field& field : sent.record.fields) {
    add(field.name);
    add(field.value);
  }
  return XXH3_64bits_withSeed(all.data(), all.size(), sent.id ? sent.id->hash : 0);
}

std::uint64_t hash_of_position(const RecentLines::Position& position) {
  const auto offset = position.offset.value();
  return XXH3_64bits_withSeed(&offset, sizeof(offset), position.shard.value());
}

std::uint64_t ContentAppend::conceal(std::uint64_t hash) const {
  if (options_.secret.empty()) return hash;
  // The input has a fixed length and the digest is truncated, so SHA-256 needs no HMAC around it.
  const net::KeyHash digest =
      net::hash_key(fmt::format("content id {} {:016x}", options_.secret, hash));
  return load_be<std::uint64_t>(digest, 0);
}

ShardNumber ContentAppend::home_shard() const {
  const bool by_labels =
      stream_.divert_pushes && labels_hash_ != 0 && received_bytes_ < kSmallPushBytes;
  // The seed keeps a writer from testing guesses at masked labels in a stream of its own.
  const std::uint64_t hash =
      by_labels ? XXH3_64bits_withSeed(&labels_hash_, sizeof(labels_hash_), stream_.id.value())
                : content_hash_;
  return ShardNumber(static_cast<std::uint32_t>(conceal(hash) % stream_.shards));
}

ShardNumber ContentAppend::divert(ShardNumber shard) const {
  // A sender that gives its documents IDs has asked for deduplication.
  if (!stream_.divert_pushes || has_ids_) return shard;
  return net::next_live_shard({.stream = stream_.id, .shard = shard}, stream_.shards,
                              [this](ShardKey key) { return should_avoid(router_, key); });
}

bool needs_parts(const Record& record) {
  return ingest::RecordSplitter::stored_bytes(record) > kRecordBytesMax;
}

void ContentAppend::add(PushRecord record) {
  received_bytes_ += bytes_of(record.record);
  if (options_.splits_first) reserve_capacity(record.record);
  std::uint64_t fingerprint = fingerprint_of(stream_.id, record);
  if (lines_.empty()) {
    content_hash_ = fingerprint;
    labels_hash_ = record.labels_hash;
  }
  const std::size_t first = lines_.size();
  if (!needs_parts(record.record)) {
    add_line(std::move(record.record), fingerprint, false);
  } else if (options_.splits_first) {
    ingest::RecordSplitter parts(fmt::format("{:x}", fingerprint ^ options_.salt));
    for (Record& part : parts.cut(std::move(record.record), {})) {
      add_line(std::move(part), fingerprint++, false);
    }
  } else {
    // recent_ may know the first part from before an upgrade, which must not count for the whole.
    add_line(std::move(record.record), fingerprint - 1, true);
  }
  // Parts that are cut as in version 1.0 have no space for another field.
  if (lines_.size() == first + 1) {
    record.service.add_to(lines_.back().record);
    lines_.back().service = record.service;
  }
  if (!record.id) return;
  has_ids_ = true;
  lines_.back().id = record.id;
  lines_.back().parts = static_cast<std::uint32_t>(lines_.size() - first);
}

void ContentAppend::add_line(Record&& record, std::uint64_t fingerprint, bool is_long) {
  if (is_long && !lines_.empty()) lines_.back().ends_batch = true;
  open_bytes_ += bytes_of(record);
  const bool ends_batch = is_long || open_bytes_ >= kBatchBytes;
  if (ends_batch) open_bytes_ = 0;
  lines_.push_back({.record = std::move(record),
                    .fingerprint = fingerprint,
                    .ends_batch = ends_batch,
                    .is_long = is_long});
}

Result<void> ContentAppend::fetch_starts(net::AdminClient& client, const std::string& name,
                                         std::optional<ShardKey> shard) {
  wire::Request request;
  request.mutable_describe_stream()->set_name(name);
  if (shard) request.mutable_describe_stream()->set_shard(shard->shard.value());
  TRY_ASSIGN(response, client.call(std::move(request), shard));
  const bool is_replaced = StreamId(response.describe_stream().stream().id()) != stream_.id;
  if (is_replaced) return fail(Errc::kNotFound, fmt::format("stream '{}' was deleted", name));
  for (const wire::ShardStatus& status : response.describe_stream().shards()) {
    if (!status.elsewhere() && !status.has_unavailable())
      starts_[ShardNumber(status.shard())] = Offset(status.start_offset());
  }
  return {};
}

Result<std::optional<RecentLines::Position>> ContentAppend::find_stored(std::uint64_t key,
                                                                        net::AdminClient& client,
                                                                        const std::string& name) {
  const auto position = recent_.find(stream_.id, key);
  if (!position) return std::nullopt;
  // Client::describe_stream() would wait for all shards, including dead ones.
  if (starts_.empty()) TRY(fetch_starts(client, name, std::nullopt));
  const ShardKey shard{.stream = stream_.id, .shard = position->shard};
  if (!starts_.contains(shard.shard) && !should_avoid(router_, shard))
    static_cast<void>(fetch_starts(client, name, shard));
  // Retention or a trim may have deleted it. In doubt, a duplicate is better than a loss.
  const std::optional<Offset> start = starts_[shard.shard];
  return start && *start <= position->offset ? position : std::nullopt;
}

Result<void> ContentAppend::skip_known(net::AdminClient& client, const std::string& name,
                                       std::vector<std::uint32_t>& duplicates) {
  // The fingerprint for each ID that this request appends. Equal lines without an ID are all
  // stored.
  std::map<std::uint64_t, std::uint64_t> added;
  for (std::size_t i = 0; i < lines_.size(); ++i) {
    Line& line = lines_[i];
    const std::optional<std::uint64_t> key = key_of(line);
    if (!key) continue;
    TRY_ASSIGN(stored, find_stored(*key, client, name));
    std::optional<std::uint64_t> earlier =
        stored.transform([](const auto& at) { return at.content; });
    if (const auto found = added.find(*key); found != added.end()) earlier = found->second;
    const bool is_retry = earlier == line.fingerprint && !(line.id && line.id->may_recur);
    if (is_retry || (earlier && line.id && line.id->must_be_new)) {
      for (Line& part : slice_of(lines_, i + 1 - line.parts, i + 1)) part.skipped = true;
      if (line.id) duplicates.push_back(line.id->item);
    } else if (line.id) {
      added[*key] = line.fingerprint;
      line.predecessor = stored.transform(hash_of_position).value_or(0);
    }
  }
  starts_.clear();
  return {};
}

std::size_t ContentAppend::batch_end(std::size_t begin) const {
  std::size_t end = begin + 1;
  while (end < lines_.size() && !lines_[end - 1].ends_batch) ++end;
  return end;
}

Result<void> ContentAppend::apply_rules(ingest::RuleRunner& runner, net::MemoryMeter& memory) {
  const auto size_of = &ingest::RecordSplitter::stored_bytes;
  for (std::size_t begin = 0; begin < lines_.size();) {
    const auto batch = slice_of(lines_, begin, batch_end(begin));
    begin += batch.size();
    // A batch that has grown cannot be divided: a retry under other rules would be taken for a
    // duplicate of its first half.
    std::size_t spare = kBatchRecordsBytesMax;
    for (const Line& line : batch) {
      if (!line.is_long) spare -= std::min(spare, size_of(line.record));
    }
    for (Line& line : batch) {
      if (line.skipped) continue;
      const std::size_t before = size_of(line.record);
      TRY_ASSIGN(is_kept, apply_rules_to(line.record, line.service, runner, spare, memory));
      line.skipped = !is_kept;
      if (is_kept) spare -= std::min(spare, std::max(size_of(line.record), before) - before);
    }
  }
  return {};
}

void ContentAppend::split(std::size_t line) {
  PushRecord result;
  result.record = std::move(lines_[line].record);
  const std::array<std::uint64_t, 3> identity = {line, lines_[line].fingerprint,
                                                 fingerprint_of(stream_.id, result)};
  parts_hash_ = XXH3_64bits_withSeed(identity.data(), sizeof(identity), options_.salt);
  parts_ = ingest::RecordSplitter(fmt::format("{:x}", conceal(parts_hash_)))
               .cut(std::move(result.record), {});
}

Result<void> ContentAppend::encode_parts(std::size_t count, BatchBuilder& batch) {
  for (; count > 0 && !parts_.empty(); --count) {
    TRY(add_record(batch, parts_.front()));
    parts_.erase(parts_.begin());
  }
  return {};
}

Result<void> ContentAppend::encode(std::size_t line, BatchBuilder& batch) {
  Record& record = lines_[line].record;
  if (options_.splits_first) return add_record(batch, record);
  reserve_capacity(record);
  if (!needs_parts(record)) return add_record(batch, record);
  split(line);
  // apply_rules() has left space for all parts of a record that a rule has made long.
  return encode_parts(lines_[line].is_long ? kPartsPerBatch : parts_.size(), batch);
}

std::uint64_t ContentAppend::batch_hash() const {
  std::vector<std::uint64_t> fingerprints;
  // The same lines as in the first attempt, whatever is skipped.
  for (const Line& line : slice_of(lines_, begin_, end_)) {
    // An index action does not repeat a create action, which may have been skipped. Nor does a
    // document that is changed back repeat the request that first stored it.
    fingerprints.push_back(line.id && line.id->must_be_new ? ~line.fingerprint
                                                           : line.fingerprint ^ line.predecessor);
  }
  if (!parts_.empty()) fingerprints.push_back(parts_hash_ + parts_.size());
  return XXH3_64bits_withSeed(fingerprints.data(), fingerprints.size() * sizeof(std::uint64_t),
                              begin_ ^ options_.salt);
}

Result<bool> ContentAppend::send(net::AdminClient& client) {
  if (rejection_) return false;
  if (end_ == 0) shard_ = divert(home_shard());
  BatchBuilder builder;
  TRY(encode_parts(kPartsPerBatch, builder));
  while (builder.empty() && end_ < lines_.size()) {
    begin_ = end_;
    for (const std::size_t end = batch_end(begin_); end_ < end; ++end_) {
      if (!lines_[end_].skipped) TRY(encode(end_, builder));
    }
  }
  if (builder.empty()) return false;
  const ProducerId id(kContentIds.value() | static_cast<std::int64_t>(conceal(batch_hash()) >> 2U));
  TRY_ASSIGN(batch, builder.build(ProducerInfo{.id = id}, Codec::kNone));
  const ShardKey shard{.stream = stream_.id, .shard = shard_};
  wire::Request request;
  request.mutable_append()->set_stream(shard.stream.value());
  request.mutable_append()->set_shard(shard.shard.value());
  reply_ = client.send_request_async(std::move(request), shard, net::Retry::kIdempotent,
                                     Payload(std::move(batch)));
  return true;
}

Result<void> ContentAppend::wait() {
  // The sender repeats the whole request. Continuing in another shard could split a long record.
  while (reply_.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) {
    if (divert(shard_) != shard_)
      return fail(Errc::kUnknownOutcome, net::dead_shard_error(shard_).message());
  }
  const net::CallResult reply = reply_.get();
  if (reply.error && is_permanent_rejection(*reply.error)) {
    rejection_ = reply.error;
    return {};
  }
  if (reply.error) return std::unexpected(*reply.error);
  if (!parts_.empty()) return {};
  appended_ = end_;
  for (const Line& line : slice_of(lines_, begin_, end_)) {
    const std::optional<std::uint64_t> key = key_of(line);
    if (line.skipped || !key) continue;
    recent_.add(*key, {.stream = stream_.id,
                       .shard = shard_,
                       .offset = Offset(reply.response.append().base_offset()),
                       .content = line.fingerprint});
  }
  return {};
}

// Puts the tenant, and the part of the time that is finer than a millisecond, before the fields.
void tag_tenant(const std::optional<std::string>& tenant, PushRecord& sent) {
  constexpr std::int64_t kPerMs = 1'000'000;
  if (tenant) set_tenant(*tenant, sent.record);
  if (tenant && sent.id) {
    sent.id->hash = XXH3_64bits_withSeed(tenant->data(), tenant->size(), sent.id->hash);
  }
  if (!sent.time_ns || *sent.time_ns < 0) return;
  std::vector<Field>& fields = sent.record.fields;
  // Doubling would take memory that is not charged.
  fields.reserve(fields.size() + 1);
  fields.insert(fields.begin(), {.name = std::string(kNanosHeader),
                                 .value = std::to_string(*sent.time_ns % kPerMs)});
}

using Streams = std::map<std::string, KnownStream, std::less<>>;

// Like append_deduplicated(), it returns an error only before anything is appended.
Result<RequestAppender::Outcome> append_new(const HandlerContext& backend,
                                            ingest::RuleRunner& runner,
                                            std::deque<PushRecord> records) {
  std::vector<bool> dropped(records.size());
  bool has_rules = false;
  std::optional<net::Grant> parser;
  for (std::size_t i = 0; i < records.size(); ++i) {
    records[i].service.add_to(records[i].record);
    if (i == 0 || records[i].stream != records[i - 1].stream)
      has_rules = runner.select(records[i].stream);
    if (!has_rules) continue;
    if (!parser) parser = backend.take_parser();
    TRY_ASSIGN(is_kept, apply_rules_to(records[i].record, records[i].service, runner,
                                       kBatchBytesMax, backend.memory));
    dropped[i] = !is_kept;
  }
  parser.reset();
  RequestAppender run(backend.client, backend.append_buffer, backend.client.watchdog().account());
  ingest::RecordSplitter parts(writer_name());
  for (std::size_t i = 0; i < records.size(); ++i) {
    if (dropped[i]) continue;
    PushRecord& sent = records[i];
    reserve_capacity(sent.record);
    for (const Record& part : parts.cut(std::move(sent.record), {})) run.add(sent.stream, part);
  }
  return run.wait();
}

// Appends to some streams at the same time, and to each in order. Ends at the first error.
Result<void> append_together(AuthorizedClient& client, std::span<ContentAppend> streams) {
  std::vector<ContentAppend*> sent;
  do {
    Result<void> outcome;
    sent.clear();
    for (ContentAppend& stream : streams) {
      const auto more = stream.send(client);
      if (!more) outcome = std::unexpected(more.error());
      if (more && *more) sent.push_back(&stream);
    }
    for (ContentAppend* const stream : sent) {
      const auto appended = stream->wait();
      if (!appended) outcome = appended;
    }
    TRY(outcome);
  } while (!sent.empty());
  return {};
}

bool may_take_several_batches(const PushBatch& batch) {
  std::size_t bytes = 0;
  for (const PushRecord& sent : batch.records) {
    bytes += bytes_of(sent.record);
    if (bytes >= ContentAppend::kBatchBytes || needs_parts(sent.record)) return true;
  }
  return false;
}

// Returns the salt for ContentAppend, which is equal for a request and its retry.
std::uint64_t salt_of(const PushBatch& batch, Deduplication deduplication, FeatureLevel level) {
  // If only some records have an ID, the others may be new events although the request is equal.
  if (!batch.repeatable) return std::hash<std::string>()(writer_name());
  const bool has_one_stream = std::ranges::all_of(batch.records, [&batch](const PushRecord& sent) {
    return sent.stream == batch.records.front().stream;
  });
  if (deduplication == Deduplication::kByContent) return 0;
  // Below that level, the retry may reach a node of version 1.0, which uses no salt.
  if (has_one_stream && (level < kDocumentsLevel || !may_take_several_batches(batch))) return 0;
  // The timestamps or IDs that tell two requests apart may all belong to other batches.
  std::uint64_t salt = 0;
  for (const PushRecord& sent : batch.records) {
    const std::uint64_t mark =
        static_cast<std::uint64_t>(sent.time_ns.value_or(0)) ^ (sent.id ? sent.id->hash : 0);
    salt = XXH3_64bits_withSeed(&mark, sizeof(mark), salt);
  }
  return salt;
}

Result<RequestAppender::Outcome> append_deduplicated(const HandlerContext& backend,
                                                     ingest::RuleRunner& runner,
                                                     const Streams& streams, PushBatch batch,
                                                     Deduplication deduplication,
                                                     std::uint64_t salt,
                                                     std::vector<std::uint32_t>& duplicates) {
  constexpr std::size_t kTogetherMax = 16;
  const bool splits_first =
      runner.rules().all().empty() && backend.node.metadata.feature_level() < kDocumentsLevel;
  std::vector<ContentAppend> appends;
  std::map<std::string, std::size_t, std::less<>> numbers;
  for (auto [name, stream] : streams) {
    // The retry of such a request is stored again in any shard, so nothing is lost by diverting it.
    if (!batch.repeatable) stream.divert_pushes = true;
    numbers.emplace(name, appends.size());
    appends.emplace_back(
        backend, stream,
        ContentAppend::Options{.deduplication = deduplication,
                               .salt = salt,
                               .splits_first = splits_first,
                               .secret = runner.rules().any_hides_in(name)
                                             ? backend.node.metadata.cluster_token()
                                             : ""});
  }
  // A record is charged once, so it must leave the batch when it becomes a line.
  for (; !batch.records.empty(); batch.records.pop_front()) {
    PushRecord& sent = batch.records.front();
    appends[numbers.at(sent.stream)].add(std::move(sent));
  }
  for (const auto& [name, number] : numbers) {
    TRY(appends[number].skip_known(backend.client, name, duplicates));
    if (!runner.select(name)) continue;
    const net::Grant parser = backend.take_parser();
    TRY(appends[number].apply_rules(runner, backend.memory));
  }
  RequestAppender::Outcome outcome;
  for (std::size_t i = 0; i < appends.size() && !outcome.error; i += kTogetherMax) {
    const std::size_t count = std::min(kTogetherMax, appends.size() - i);
    const auto appended = append_together(backend.client, std::span(appends).subspan(i, count));
    if (!appended) outcome.error = appended.error();
  }
  for (const ContentAppend& append : appends) {
    outcome.appended += append.appended();
    // Any other error takes precedence, because it needs a retry.
    if (!outcome.error) outcome.error = append.rejection();
  }
  return outcome;
}

// Appends the records of a request to their streams. Records over the size limit are stored in
// parts. A repeatable batch is appended once, however often it is sent; so is each record
// that `deduplication` recognizes, as far as this node remembers it.
RequestAppender::Outcome append_sent(const HandlerContext& backend, const Streams& streams,
                                     PushBatch batch, Deduplication deduplication,
                                     std::uint64_t salt, std::vector<std::uint32_t>& duplicates) {
  const bool has_ids = std::ranges::any_of(
      batch.records, [](const PushRecord& sent) { return sent.id.has_value(); });
  const auto rules = backend.node.ingest_rules->current(backend.node);
  if (!rules) return {.positions = {}, .error = rules.error()};
  ingest::RuleRunner runner(*rules, backend.memory);
  // append_new() may need a producer ID from group 0. Content IDs do not, and the salt makes them
  // unique. Equal lines of such a request are still distinct events.
  if (!batch.repeatable) deduplication = Deduplication::kById;
  const bool by_content =
      batch.repeatable || has_ids || backend.node.router.fitness().is_dead(kMetaGroup);
  Result<RequestAppender::Outcome> attempt =
      by_content ? append_deduplicated(backend, runner, streams, std::move(batch), deduplication,
                                       salt, duplicates)
                 : append_new(backend, runner, std::move(batch.records));
  if (attempt) backend.node.ingest_rules->add_counts(runner);
  RequestAppender::Outcome outcome =
      attempt ? *std::move(attempt)
              : RequestAppender::Outcome{.positions = {}, .error = attempt.error()};
  if (outcome.error && outcome.error->code() == Errc::kNotFound) {
    // One of them was deleted: the sender repeats the request, which creates it again.
    for (const auto& [name, stream] : streams) backend.streams.forget(name);
    outcome.error = Error(Errc::kUnavailable, outcome.error->message());
  }
  return outcome;
}

// Describes the streams for the reply: the first with its reason, some more by name.
std::string describe_rejected(const RejectedStreams& rejected) {
  constexpr std::size_t kNamesMax = 10;
  std::vector<std::string_view> names;
  for (const auto& [name, error] : rejected) {
    if (names.size() < kNamesMax) names.push_back(name);
  }
  return fmt::format("the records for {}{} are rejected: {}", fmt::join(names, ", "),
                     rejected.size() > names.size()
                         ? fmt::format(" and {} more", rejected.size() - names.size())
                         : "",
                     rejected.begin()->second.message());
}

// The cache does not notice that a stream changes. With the routing table, all nodes follow a
// change at about the same time, so few retries choose another shard than their first attempt.
KnownStream with_current_settings(KnownStream stream, const net::RoutingTable& table) {
  if (const net::StreamRoute* const route = table.find(stream.id)) {
    stream.shards = std::max(stream.shards, static_cast<std::uint32_t>(route->shards.size()));
    stream.divert_pushes = route->divert_pushes;
  }
  return stream;
}

// Pushed records have no keys. If only the append noticed that a stream needs them, the whole
// request would fail.
Result<KnownStream> find_push_stream(const HandlerContext& backend, const std::string& name) {
  TRY_ASSIGN(stream, backend.streams.find(name, KnownStreams::IfMissing::kCreateForPushes,
                                          *backend.node.router.table(), backend.client));
  const auto table = backend.node.router.table();
  if (const net::StreamRoute* const route = table->find(stream.id);
      route != nullptr && requires_keys(*route)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' has cleanup.policy=compact, so every record needs a key; "
                            "send logs to another stream",
                            name));
  }
  return with_current_settings(stream, *table);
}

// Looks up the streams of a batch, and creates those that do not exist. Records for a stream that
// would be rejected again on a retry are removed from the batch and counted in `batch.refused`:
// agents drop a request after a 4xx status, and with it the records of all its other streams.
// Fails if a retry may help.
struct ResolvedStreams {
  Streams usable;
  RejectedStreams rejected;
};
Result<ResolvedStreams> resolve_streams(const HandlerContext& backend, Exchange& exchange,
                                        PushBatch& batch) {
  ResolvedStreams resolved;
  Streams& streams = resolved.usable;
  RejectedStreams& rejected = resolved.rejected;
  for (const PushRecord& sent : batch.records) {
    if (streams.contains(sent.stream) || rejected.contains(sent.stream)) continue;
    const auto stream = find_push_stream(backend, sent.stream);
    if (stream) {
      streams.emplace(sent.stream, *stream);
      continue;
    }
    if (!is_permanent_rejection(stream.error())) return std::unexpected(stream.error());
    log_refusal(backend.log, exchange, stream.error());
    rejected.emplace(sent.stream, stream.error());
  }
  if (rejected.empty()) return resolved;
  batch.refused += std::erase_if(batch.records, [&](const PushRecord& sent) {
    const auto found = rejected.find(sent.stream);
    if (found == rejected.end()) return false;
    const bool forbidden = found->second.code() == Errc::kPermissionDenied;
    ++(forbidden ? backend.rejections.forbidden_records : backend.rejections.invalid_records);
    return true;
  });
  batch.error_message += (batch.error_message.empty() ? "" : "; ") + describe_rejected(rejected);
  return resolved;
}

// Returns the value at a path such as "kubernetes.namespace" in a JSON object, or an empty string.
std::string member_at(std::string_view object, std::string_view path) {
  if (!object.starts_with('{')) return {};
  for (const storage::JsonMember& member : storage::json_members(object)) {
    if (path == member.name) return member.written == "null" ? std::string() : member.text();
    if (path.starts_with(std::string(member.name) + ".")) {
      return member_at(member.written, path.substr(member.name.size() + 1));
    }
  }
  return {};
}

// Returns the value of a field or, as in a query, of a member of a field that contains JSON.
std::string field_value(const Record& record, std::string_view name, net::MemoryMeter& memory) {
  const auto exact = std::ranges::find(record.fields, name, &Field::name);
  if (exact != record.fields.end()) return exact->value;
  for (const Field& field : record.fields) {
    if (name.starts_with(field.name) && name.substr(field.name.size()).starts_with('.') &&
        memory.scratch(storage::parser_bytes(field.value)) &&
        storage::check_object(field.value, {})) {
      return member_at(field.value, name.substr(field.name.size() + 1));
    }
  }
  return {};
}

// Names the stream of each record after the template in X-Lignum-Stream.
Result<void> apply_stream_template(std::string_view text, const std::optional<std::string>& tenant,
                                   PushBatch& batch, net::MemoryMeter& memory) {
  for (PushRecord& sent : batch.records) {
    sent.stream = expand_stream_template(text, [&](std::string_view name) {
      if (name == "tenant") return tenant.value_or("");
      return name == "stream" ? sent.stream : field_value(sent.record, name, memory);
    });
    TRY(memory.add(sent.stream.size()));
  }
  return memory.check();
}

Result<PushBatch> read_request(const Request& request, const PushDecoder& decode,
                               net::MemoryMeter& memory) {
  const std::string_view chosen = request.header("x-lignum-stream");
  const bool is_template = is_stream_template(chosen);
  const bool is_name = !is_template && !chosen.empty();
  if (is_template) TRY(check_stream_template(chosen, {}));
  if (is_name) TRY(check_stream_name(chosen));
  TRY_ASSIGN(tenant, writing_tenant(request));
  Content content(memory);
  TRY_ASSIGN(body, content.decode(request, HttpServer::kBodyBytesMax));
  TRY_ASSIGN(batch, decode(body, is_name ? std::optional(chosen) : std::nullopt));
  if (is_template) TRY(apply_stream_template(chosen, tenant, batch, memory));
  // For the two fields that tag_tenant() adds.
  const std::size_t tenant_tag_bytes = 2 * (sizeof(Field) + tenant.value_or("").size());
  TRY(memory.add(batch.records.size() * tenant_tag_bytes));
  std::size_t guess_bytes = 0;
  for (PushRecord& sent : batch.records) {
    tag_tenant(tenant, sent);
    const std::size_t bytes = sent.service.bytes_for(sent.record);
    if (bytes > 0) guess_bytes += sizeof(Field) + 2 * bytes;
  }
  TRY(memory.add(guess_bytes));
  return batch;
}

}  // namespace

Result<PushBatch> read_push(const HandlerContext& backend, const Request& request,
                            const PushDecoder& decode) {
  return backend.parse_body([&] { return read_request(request, decode, backend.memory); });
}

PushOutcome append_push(const HandlerContext& backend, Exchange& exchange, PushBatch batch,
                        Deduplication deduplication) {
  backend.rejections.invalid_records += batch.refused;
  if (batch.refused > 0)
    backend.log.count_refused_write(exchange.caller(), "invalid records. " + batch.error_message);
  // This includes the records of rejected streams, as `batch.repeatable` does.
  const std::uint64_t salt = salt_of(batch, deduplication, backend.node.metadata.feature_level());
  auto streams = resolve_streams(backend, exchange, batch);
  if (!streams) return {.error = streams.error()};
  PushOutcome outcome{.rejected = batch.refused,
                      .error_message = batch.error_message,
                      .rejected_streams = std::move(streams->rejected)};
  outcome.all_rejected = streams->usable.empty() && !outcome.rejected_streams.empty();
  if (outcome.all_rejected) {
    outcome.error = Error(outcome.rejected_streams.begin()->second.code(), batch.error_message);
    return outcome;
  }
  std::uint64_t bytes = 0;
  for (const PushRecord& sent : batch.records) {
    bytes += ingest::quota_bytes(sent.record) + sent.service.bytes_for(sent.record);
  }
  if (auto refusal = backend.admit_write(bytes)) return {.refusal = std::move(refusal)};
  const RequestAppender::Outcome appended = append_sent(backend, streams->usable, std::move(batch),
                                                        deduplication, salt, outcome.duplicates);
  outcome.error = appended.error;
  outcome.appended = appended.appended;
  return outcome;
}

}  // namespace lignum::server::http
