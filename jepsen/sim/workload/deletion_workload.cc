#include "jepsen/sim/workload/deletion_workload.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>
#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/record_registry.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/proto/documents.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"
#include "storage/text/cluster_settings.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kTrimTimeout = 5 * kSecond;
// Shorter than the time that a run waits for pending operations.
constexpr Duration kSettleMax = 40 * kSecond;
constexpr std::uint32_t kTrimReadBytes = std::uint32_t{1} << 20;
constexpr std::uint64_t kRecreatedBytesMax = 200;
constexpr std::size_t kRetainedBytes = 2000;
// Upper bound on the log bytes of a single-record batch.
constexpr std::uint64_t kEntryBytesMax = kRetainedBytes + 256;

// The names of the stream and of the random streams of a kind. A new name would change what every
// seed does.
struct KindNames {
  std::string_view stream;
  const char* steps = nullptr;
  const char* tails = nullptr;
};

KindNames names_of(DeletionWorkload::Kind kind) {
  constexpr std::array<KindNames, 5> kNames = {
      {{.stream = "remade", .steps = "remade stream", .tails = "remade tails"},
       {.stream = "retained", .steps = "retained stream", .tails = "retained tails"},
       {.stream = "erased", .steps = "erased stream", .tails = "erased tails"},
       {.stream = "remade-undone", .steps = "undone stream", .tails = "undone tails"},
       {.stream = "remade-expired", .steps = "expired stream", .tails = "expired tails"}}};
  return kNames.at(static_cast<std::size_t>(kind));
}

// In offset order. Records that do not parse are unreadable.
std::map<Offset, Value> records_of(const wire::ReadReply& reply, const Payload& payload) {
  std::map<Offset, Value> records;
  std::size_t at = 0;
  for (const wire::BatchInfo& info : reply.batches()) {
    const Offset base(info.base_offset());
    if (info.bytes() > payload.size() - at) {
      records.insert_or_assign(base, Value::unreadable());
      return records;
    }
    auto reader = BatchReader::open(payload.bytes().subspan(at, info.bytes()));
    at += info.bytes();
    if (!reader) {
      records.insert_or_assign(base, Value::unreadable());
      continue;
    }
    for (auto record = reader->next(); record && *record != nullptr; record = reader->next()) {
      const RecordView& view = **record;
      records.insert_or_assign(view.offset,
                               view.value ? value_of(*view.value) : Value::unreadable());
    }
  }
  return records;
}

}  // namespace

DeletionWorkload::DeletionWorkload(World& world, Kind kind, CopyableFunction<SimClient&()> client)
    : world_(world),
      kind_(kind),
      client_(std::move(client)),
      random_(world.stream(names_of(kind).steps)),
      follows_(world.stream(names_of(kind).tails)),
      writer_(kHistoryClientsMax - 2 - static_cast<std::uint32_t>(kind)),
      shards_(static_cast<std::uint32_t>(1 + random_.below(2))) {
  if (kind == Kind::kRetained) limit_ = (10'000 + random_.below(60'000)) * shards_;
}

void DeletionWorkload::begin() {
  running_ = true;
  later();
}

void DeletionWorkload::client_lost() {
  if (!busy_) return;
  if (std::exchange(removing_, false)) take_another_name();
  is_unsure_ = is_unsure_ || is_mistaken_;
  ended(step_);
}

void DeletionWorkload::settle() {
  if ((!limit_ && kind_ != Kind::kUndone) || !id_) return;
  settle_by_ = world_.now() + kSettleMax;
  later();
}

void DeletionWorkload::later() {
  const Duration pause = draw_between(random_, 5 * kMillisecond, 200 * kMillisecond);
  world_.queue.after(pause, [this, before = step_] {
    if ((running_ || settle_by_) && !busy_ && before == step_) step();
  });
}

void DeletionWorkload::step() {
  if (settle_by_) return kind_ == Kind::kUndone ? verify_kept() : measure();
  if (kind_ == Kind::kExpired && !has_short_window_) return shorten_undo_window();
  if (!id_) return create();
  if (unread_ > 0) return read(ShardNumber(--unread_));
  const std::uint64_t draw = random_.below(24);
  if (draw < 4) {
    read(ShardNumber(static_cast<std::uint32_t>(random_.below(shards_))));
  } else if (draw < 6 && (kind_ == Kind::kRecreated || kind_ == Kind::kExpired)) {
    remove();
  } else if (draw < 8 && kind_ == Kind::kUndone) {
    is_mistaken_ ? undo() : make_mistake();
  } else if (draw < 7 && kind_ == Kind::kErased) {
    erase();
  } else {
    append();
  }
}

std::uint64_t DeletionWorkload::start() {
  busy_ = true;
  return ++step_;
}

bool DeletionWorkload::ended(std::uint64_t step) {
  if (!busy_ || step != step_) return false;
  busy_ = false;
  later();
  return true;
}

void DeletionWorkload::call(net::Call call, Use use) {
  call.deadline = world_.now() + kTrimTimeout;
  call.done = [this, step = start(), use = std::move(use)](const net::CallResult& result) {
    if (ended(step)) use(result);
  };
  client_().call(std::move(call));
}

std::string DeletionWorkload::name() const {
  return fmt::format("{}-{}", names_of(kind_).stream, names_);
}

void DeletionWorkload::take_another_name() {
  ++names_;
  id_.reset();
}

void DeletionWorkload::create() {
  net::Call call;
  wire::CreateStreamRequest& request = *call.request.mutable_create_stream();
  request.set_name(name());
  request.set_shards(shards_);
  if (limit_) request.set_retention_bytes(static_cast<std::int64_t>(*limit_));
  this->call(std::move(call), [this](const net::CallResult& result) { on_created(result); });
}

void DeletionWorkload::on_created(const net::CallResult& result) {
  if (result.error) {
    // An earlier attempt came late, with other settings.
    if (result.error->code() == Errc::kAlreadyExists) take_another_name();
    return;
  }
  if (!result.response.has_create_stream()) return;
  const StreamId id(result.response.create_stream().stream().id());
  world_.trace_event(TraceKind::kOutcome, 0, 20, id.value(),
                     [&] { return fmt::format("created {} as stream {}", name(), id.value()); });
  if (deleted_.contains(id)) return violation("a stream that was deleted is there again");
  id_ = id;
  first_ = sequence_;
  acked_.clear();
  unread_ = shards_;
  if (follows_.chance(1, 2)) follow();
}

void DeletionWorkload::follow() {
  TailOptions options;
  options.streams = {name()};
  options.start.kind = TailStart::Kind::kEarliest;
  options.follow = true;
  options.skip_gaps = true;
  client_().open_tail(options, [this](SimTail& tail) { on_tail_update(tail); });
}

void DeletionWorkload::on_tail_update(SimTail& tail) {
  while (true) {
    const auto next = tail.reader.next();
    if (!next) {
      tail.closed = true;
      return;
    }
    const auto& item = *next;
    if (!item) return;
    const auto* const record = std::get_if<ReadRecord>(&*item);
    if (record == nullptr) continue;
    const Value value = value_of(record->value);
    if (value.client() != writer_ || value.sequence() >= sequence_) {
      violation("a tail was given what was never appended to this stream");
    }
  }
}

void DeletionWorkload::remove() {
  if (!id_) return;
  removing_ = true;
  net::Call call;
  call.request.mutable_delete_stream()->set_name(name());
  call.request.mutable_delete_stream()->set_now(kind_ == Kind::kRecreated);
  // Do not retry: a second attempt might delete the next stream of that name.
  call.retry = net::Retry::kUnlessStarted;
  this->call(std::move(call),
             [this, id = *id_](const net::CallResult& result) { on_removed(id, result); });
}

void DeletionWorkload::on_removed(StreamId id, const net::CallResult& result) {
  removing_ = false;
  world_.trace_event(TraceKind::kOutcome, 0, 21, id.value(), [&] {
    return fmt::format("delete {}, stream {}: {}", name(), id.value(),
                       result.error ? result.error->describe() : "ok");
  });
  if (result.error || !result.response.has_delete_stream()) return take_another_name();
  if (StreamId(result.response.delete_stream().id()) != id) {
    return violation("another stream was deleted than the one of that name");
  }
  deleted_.insert(id);
  id_.reset();
  shards_ = static_cast<std::uint32_t>(1 + random_.below(2));
}

void DeletionWorkload::shorten_undo_window() {
  net::Call call;
  wire::DocumentsRequest& request = *call.request.mutable_documents();
  request.set_action(wire::DocumentsRequest::REPLACE);
  request.set_kind(wire::DocumentsRequest::SETTING);
  request.set_id(std::string(kUndoWindowSetting));
  request.set_json(R"({"value":"2s"})");
  this->call(std::move(call),
             [this](const net::CallResult& result) { has_short_window_ = !result.error; });
}

void DeletionWorkload::make_mistake() {
  // A limit that deletes nothing now takes effect at once.
  if (append_times_.empty()) return append();
  net::Call call;
  call.retry = net::Retry::kUnlessStarted;
  if (random_.chance(1, 2)) {
    call.request.mutable_delete_stream()->set_name(name());
  } else {
    call.request.mutable_change_stream()->set_name(name());
    call.request.mutable_change_stream()->set_retention_bytes(1);
  }
  is_mistaken_ = true;
  this->call(std::move(call), [this](const net::CallResult& result) {
    is_unsure_ = is_unsure_ || result.error;
    if (result.error) return;
    ++world_.faults["mistake made"];
    if (!result.response.delete_stream().has_pending() &&
        !result.response.change_stream().stream().has_pending())
      violation("a mistake has taken effect at once");
  });
}

void DeletionWorkload::undo() {
  net::Call call;
  call.retry = net::Retry::kUnlessStarted;
  call.request.mutable_undo_stream()->set_name(name());
  this->call(std::move(call), [this](const net::CallResult& result) {
    if (result.error && result.error->code() != Errc::kNotFound) {
      is_unsure_ = true;
      return;
    }
    is_mistaken_ = false;
    unread_ = shards_;
    if (result.error) {
      if (!is_unsure_) violation("a mistake cannot be undone");
      return;
    }
    ++world_.faults["mistake undone"];
    if (id_ != StreamId(result.response.undo_stream().stream().id()))
      violation("an undo has returned another stream");
  });
}

// Unknown outcomes excuse a missing stream during the run. This lookup also finds a deleted one.
void DeletionWorkload::verify_kept() {
  if (!id_) return;
  net::Call call;
  call.request.set_include_deleted(true);
  call.request.mutable_offsets()->set_stream(id_->value());
  call.request.mutable_offsets()->set_linearizable(true);
  call.shard = ShardKey{.stream = *id_, .shard = ShardNumber(0)};
  this->call(std::move(call), [this](const net::CallResult& result) {
    if (!settle_by_ || (result.error && world_.now() < *settle_by_)) return;
    settle_by_.reset();
    if (result.error) return violation("it is missing in the end: " + result.error->message());
    const wire::OffsetsReply& reply = result.response.offsets();
    verify_bounds(ShardNumber(0), Offset(reply.start_offset()), Offset(reply.watermark()));
    const auto& acked = acked_[ShardNumber(0)];
    if (!acked.empty() && acked.rbegin()->first >= Offset(reply.watermark()))
      violation("it has lost records in the end");
  });
}

void DeletionWorkload::append() {
  const std::size_t bytes =
      kind_ == Kind::kRetained ? kRetainedBytes : random_.below(kRecreatedBytesMax + 1);
  Record record;
  record.key = to_bytes(fmt::format("k{}", random_.below(100)));
  const std::uint64_t step = start();
  // An erased record often shares its batch with records that must stay.
  for (std::uint64_t more = kind_ == Kind::kErased ? random_.below(5) : 0; more > 0; --more) {
    const Value value(writer_, sequence_++);
    record.value = record_bytes(value, bytes);
    (void)client_().append(name(), record, [this, step, value](const Result<AppendAck>& ack) {
      if (busy_ && step == step_ && ack) on_acked(value, *ack);
    });
  }
  const Value value(writer_, sequence_++);
  record.value = record_bytes(value, bytes);
  const auto taken =
      client_().append(name(), record, [this, step, value](const Result<AppendAck>& ack) {
        if (ended(step) && ack) on_acked(value, *ack);
      });
  if (!taken) ended(step);
}

void DeletionWorkload::on_acked(Value value, const AppendAck& ack) {
  // The producer may not know yet that the stream was recreated.
  if (id_ != ack.stream) return;
  if (ack.offset.value() >= sequence_ - first_) {
    return violation(fmt::format("an append was acknowledged at {}, and there were only {}",
                                 ack.offset.value(), sequence_ - first_));
  }
  if (kind_ == Kind::kErased || kind_ == Kind::kUndone)
    append_times_.emplace(value, ack.append_time);
  if (!acked_[ack.shard].emplace(ack.offset, value).second) {
    violation(fmt::format("two appends were acknowledged at {}", ack.offset.value()));
  }
}

void DeletionWorkload::erase() {
  const ShardNumber shard(static_cast<std::uint32_t>(random_.below(shards_)));
  std::map<Offset, Value>& acked = acked_[shard];
  if (!id_ || acked.empty()) return append();
  const auto chosen = acked.extract(
      std::next(acked.begin(), static_cast<std::ptrdiff_t>(random_.below(acked.size()))));
  const Value value = chosen.mapped();
  net::Call call;
  wire::EraseRequest& request = *call.request.mutable_erase();
  request.set_stream(id_->value());
  request.set_shard(shard.value());
  request.add_offsets(chosen.key().value());
  request.add_offsets(1);
  request.set_last_append_us(to_micros(append_times_.extract(value).mapped()));
  call.shard = ShardKey{.stream = *id_, .shard = shard};
  this->call(std::move(call), [this, value](const net::CallResult& result) {
    if (!result.error) {
      ++world_.faults["record erased"];
      erased_.insert(value);
    } else if (result.error->code() == Errc::kOtherHistory ||
               result.error->code() == Errc::kOffsetOutOfRange) {
      violation("an acknowledged record cannot be erased: " + result.error->message());
    }
  });
}

bool DeletionWorkload::has_erased_record(Bytes file) const {
  // A record begins with the number of its client (record_registry.h).
  std::array<std::byte, sizeof(writer_)> start{};
  store_le<std::uint32_t>(start, 0, writer_);
  const bool has_templates = as_text(file).starts_with("LCOL");
  while (!erased_.empty()) {
    file = Bytes(std::ranges::search(file, start).begin(), file.end());
    if (file.size() < kValueBytesMin) break;
    // The templates of a column file have a byte from 1 to 7 in place of each variable. That of
    // record 48, whose number is the digit '0', therefore equals record 1.
    const Value value = value_of(file.first(kValueBytesMin));
    const auto low_byte = std::to_integer<unsigned>(file[sizeof(writer_)]);
    const bool may_be_template = has_templates && low_byte >= 1 && low_byte <= 7;
    if (erased_.contains(value) && !may_be_template) return true;
    file = file.subspan(1);
  }
  return false;
}

void DeletionWorkload::read(ShardNumber shard) {
  // In a stream that is continually trimmed, mostly read records that must still exist.
  const auto& acked = acked_[shard];
  const std::uint64_t end = acked.empty() ? 0 : acked.rbegin()->first.value() + 1;
  const std::uint64_t kept = limit_ ? *limit_ / shards_ / kEntryBytesMax : end;
  read_from(shard, Offset(end - std::min(end, kept)));
}

void DeletionWorkload::read_from(ShardNumber shard, Offset from) {
  if (!id_) return;
  net::Call call;
  wire::ReadRequest& request = *call.request.mutable_read();
  request.set_stream(id_->value());
  request.set_shard(shard.value());
  request.set_from_offset(from.value());
  request.set_bytes_max(kTrimReadBytes);
  request.set_linearizable(true);
  call.shard = ShardKey{.stream = *id_, .shard = shard};
  this->call(std::move(call),
             [this, shard, from](const net::CallResult& result) { on_read(shard, from, result); });
}

void DeletionWorkload::on_read(ShardNumber shard, Offset from, const net::CallResult& result) {
  if (!result.error) {
    if (!result.response.has_read()) return;
    const wire::ReadReply& reply = result.response.read();
    verify_bounds(shard, Offset(reply.start_offset()), Offset(reply.watermark()));
    verify_records(shard, from, result);
    // A reply from the tier ends with its bundle, so the later records would never be checked.
    const Offset next(reply.next_offset());
    if (running_ && world_.faults.contains("tier") && from < next &&
        next < Offset(reply.watermark()))
      read_from(shard, next);
    return;
  }
  if (result.error->code() == Errc::kNotFound) {
    is_mistaken_ = is_mistaken_ || is_unsure_;
    if (is_mistaken_) return;
    return violation("the stream is reported as missing, but was never deleted");
  }
  // The read started at an acknowledged offset or at the beginning.
  if (result.error->code() == Errc::kOffsetOutOfRange) {
    return violation(fmt::format("shard {} ends before {}", shard.value(), from.value()));
  }
  const wire::Failure& failure = result.response.failure();
  if (result.error->code() == Errc::kTrimmed && failure.has_start_offset() &&
      failure.has_next_offset()) {
    verify_bounds(shard, Offset(failure.start_offset()), Offset(failure.next_offset()));
  }
}

// The last trimmed batch, together with all later batches and the other shards on any node,
// exceeded the limit.
void DeletionWorkload::verify_bounds(ShardNumber shard, Offset start, Offset next) {
  if (start == Offset()) return;
  std::uint64_t entries = next.value() + 1 - std::min(start, next).value();
  for (const auto& [other, acked] : acked_) {
    if (other != shard && !acked.empty()) entries += acked.rbegin()->first.value() + 2;
  }
  if (limit_ && start <= next && entries * kEntryBytesMax > *limit_) return;
  violation(fmt::format(
      "shard {} begins at {} and ends at {}: records within the retention limit were deleted",
      shard.value(), start.value(), next.value()));
}

void DeletionWorkload::verify_records(ShardNumber shard, Offset from,
                                      const net::CallResult& result) {
  const wire::ReadReply& reply = result.response.read();
  const std::map<Offset, Value> records = records_of(reply, result.payload);
  for (const auto& [offset, value] : records) {
    if (erased_.contains(value)) {
      return violation(
          fmt::format("shard {} returns the erased record at {}", shard.value(), offset.value()));
    }
    if (value.client() == writer_ && value.sequence() >= first_ && value.sequence() < sequence_) {
      continue;
    }
    return violation(fmt::format("shard {} holds at {} what was never appended to this stream",
                                 shard.value(), offset.value()));
  }
  const Offset start = std::max(from, Offset(reply.start_offset()));
  for (const auto& [offset, value] : acked_[shard]) {
    const bool ends_before = offset >= Offset(reply.watermark());
    if (offset < start || (!ends_before && offset >= Offset(reply.next_offset()))) continue;
    const auto found = records.find(offset);
    if (!ends_before && found != records.end() && found->second == value) continue;
    return violation(fmt::format("shard {} has lost what was acknowledged at {}", shard.value(),
                                 offset.value()));
  }
}

bool DeletionWorkload::is_recreated(std::string_view stream) {
  return stream.starts_with(names_of(Kind::kRecreated).stream);
}

// A lagging replica may serve a Fetch, so it may still return a record that was erased.
void DeletionWorkload::verify_fetched(const FetchedRecords& fetched) {
  if (is_recreated(fetched.stream) || fetched.stream != name()) return;
  for (const auto& [offset, value] : fetched.records) {
    if (value.client() == writer_ && value.sequence() < sequence_) continue;
    return violation(fmt::format("Fetch returns at {} what was never appended", offset.value()));
  }
  const std::map<Offset, Value>& acked = acked_[fetched.shard];
  for (auto each = acked.lower_bound(fetched.offsets.from);
       each != acked.end() && each->first < fetched.offsets.to; ++each) {
    const auto found = fetched.records.find(each->first);
    if (found != fetched.records.end() && found->second == each->second) continue;
    return violation(fmt::format("Fetch misses what was acknowledged at {}", each->first.value()));
  }
}

void DeletionWorkload::measure() {
  if (!id_) return;
  // Each leader knows its own shards.
  const ShardNumber shard(static_cast<std::uint32_t>(sizes_.size()));
  net::Call call;
  call.request.mutable_describe_stream()->set_name(name());
  // Otherwise a node whose replica has moved away would be retried forever.
  call.request.mutable_describe_stream()->set_shard(shard.value());
  call.shard = ShardKey{.stream = *id_, .shard = shard};
  this->call(std::move(call),
             [this, shard](const net::CallResult& result) { on_measured(shard, result); });
}

void DeletionWorkload::on_measured(ShardNumber shard, const net::CallResult& result) {
  if (!settle_by_ || !limit_) return;
  const wire::DescribeStreamReply& reply = result.response.describe_stream();
  const auto status = std::ranges::find(reply.shards(), shard.value(),
                                        [](const auto& each) { return each.shard(); });
  const bool known = !result.error && status != reply.shards().end() &&
                     !status->has_unavailable() && !status->elsewhere();
  if (known) {
    sizes_.push_back({.bytes = status->bytes(),
                      .offloaded_records = status->tier().offloaded_records(),
                      .deleted = status->start_offset() > 0});
    if (sizes_.size() < shards_) return;
  }
  const std::vector<Size> sizes = std::exchange(sizes_, {});
  std::uint64_t bytes = 0;
  for (const Size& size : sizes) bytes += size.bytes;
  const bool fits = known && bytes <= *limit_;
  if (!fits && world_.now() < *settle_by_) return;
  settle_by_.reset();
  if (!fits) {
    return world_.violate(
        Verdict::kLiveness,
        fmt::format("{}: retention leaves more than {} bytes: {} in {} of {} shards", name(),
                    *limit_, bytes, sizes.size(), shards_));
  }
  // Offloaded records are deleted in whole sublists, so they count only toward the lower bound.
  for (const Size& size : sizes) bytes += size.offloaded_records * kEntryBytesMax;
  // Even after replicas and leaders have moved, retention deletes no more than necessary.
  if (std::ranges::any_of(sizes, &Size::deleted) && bytes + (2 * kEntryBytesMax) <= *limit_) {
    violation(fmt::format("retention left {} bytes of {}", bytes, *limit_));
  }
}

void DeletionWorkload::violation(const std::string& what) {
  world_.violate(Verdict::kSafety, fmt::format("{}: {}", name(), what));
}

}  // namespace lignum::jepsen
