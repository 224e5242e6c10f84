#include "server/audit/audit_copier.h"

#include <fmt/format.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/audit_chain.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/base/stream_validation.h"
#include "server/group/meta/audit_ticket.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/housekeeper.h"
#include "server/state/meta/audit_outbox.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"
#include "storage/text/stream_settings_text.h"

namespace lignum::server {

namespace {

// The time limit of each step of a round.
constexpr Duration kCopyStepLimit = 5 * kSecond;
constexpr Duration kCopyRetryDelay = 200 * kMillisecond;
constexpr Duration kCopyFirstWarning = 10 * kSecond;
// A batch ends with the event that exceeds this size.
constexpr std::size_t kCopyBatchBytesMax = std::size_t{256} << 10;

// Builds the records of audit events, each linked to the previous one.
class AuditBatch {
 public:
  explicit AuditBatch(std::string previous_hash) : hash_(std::move(previous_hash)) {}

  // `number` is 0 for an event that is not from the outbox.
  void add(const schema::AuditEvent& event, std::uint64_t number, WallTime now) {
    const auto decimal = [](std::uint64_t value) {
      return value == 0 ? std::string() : std::to_string(value);
    };
    const std::string key = decimal(event.key());
    const std::string count = decimal(event.count());
    const std::string seq = decimal(number);
    std::vector<FieldView> fields;
    const auto field = [&fields](std::string_view name, std::string_view value) {
      if (!value.empty()) fields.push_back({.name = name, .value = value});
    };
    field("kind", event.kind());
    field("action", event.action());
    field("name", event.name());
    field("user", event.user());
    field("key_number", key);
    field("from", event.from());
    field("protocol", event.protocol());
    field("client", event.client());
    field("via", event.via());
    field("outcome", event.outcome());
    field("detail", event.detail());
    field("count", count);
    field("seq", seq);
    field("prev", hash_);
    const std::string message = event.action() + (event.name().empty() ? "" : " " + event.name());
    const bool ordinary = event.outcome() == "done" || event.outcome() == "started";
    add_record({.event_time = to_millis(event.time_us() == 0 ? now : wall_time(event.time_us())),
                .value = std::as_bytes(std::span(message)),
                .level = ordinary ? Level::kInfo : Level::kWarn,
                .fields = fields});
  }

  [[nodiscard]] BatchBuilder& builder() { return builder_; }
  // The hash of the last record.
  [[nodiscard]] const std::string& hash() const { return hash_; }

 private:
  void add_record(const ReadRecord& record) {
    std::vector<HeaderView> headers = {level_header(record.level.value_or(Level::kInfo))};
    for (const FieldView& field : record.fields) {
      headers.push_back({.key = field.name, .value = std::as_bytes(std::span(field.value))});
    }
    // The size of an event is limited by the header of an AuditRequest, and its time by int64.
    CHECK(builder_.add({.timestamp = record.event_time, .value = record.value, .headers = headers})
              .has_value());
    hash_ = audit_hash(record);
  }

  BatchBuilder builder_;
  std::string hash_;
};

// Returns the event number and hash of the last record of `batch`, but not its offset.
Result<AuditHead> last_audit_record(Bytes batch) {
  TRY_ASSIGN(reader, BatchReader::open(batch));
  AuditHead last;
  while (true) {
    TRY_ASSIGN(view, reader.next());
    if (view == nullptr) return last;
    std::vector<FieldView> fields;
    for (const HeaderView& header : view->headers) {
      const Bytes value = header.value.value_or(Bytes());
      if (header.level()) continue;
      fields.push_back({.name = header.key,
                        .value = {reinterpret_cast<const char*>(value.data()), value.size()}});
    }
    const ReadRecord record{.event_time = view->timestamp,
                            .key = view->key,
                            .value = view->value.value_or(Bytes()),
                            .level = view->level(),
                            .fields = fields};
    last.event = audit_event_number(record);
    last.hash = audit_hash(record);
  }
}

}  // namespace

// Its steps run one after the other on the metadata group's reactor.
class AuditCopier::Round : public std::enable_shared_from_this<Round> {
 public:
  explicit Round(AuditCopier& copier) : copier_(copier), router_(copier.router_) {}

  void begin(MetaGroup& meta) {
    const auto table = router_.table();
    const net::StreamRoute* const stream = table->find(kAuditStream);
    if (stream == nullptr) return create_stream(meta);
    // Copying comes first, because a full outbox would lose the event of this change.
    if (meta.audit().events().empty()) return change_retention(meta, *stream);
    stream_ = stream->id;
    group_ = stream->shards.front();
    net::Call call;
    call.request.mutable_offsets()->set_stream(stream_.value());
    call.request.mutable_offsets()->set_linearizable(true);
    send(std::move(call), &Round::read_last_record);
  }

 private:
  using Step = void (Round::*)(MetaGroup&, const net::CallResult&);

  [[nodiscard]] MonotonicTime deadline() const { return router_.now().monotonic + kCopyStepLimit; }

  // Returns the callback for the last step of the round.
  [[nodiscard]] auto finish(MetaGroup& meta) {
    return [self = shared_from_this(), &meta](const auto& outcome) {
      if (!outcome) return self->copier_.note_failure(outcome.error().error);
      self->copier_.warn_at_.reset();
      self->copier_.round_.reset();
      self->copier_.pending_ = meta.audit().events().size();
      self->copier_.wake();
    };
  }

  void send(net::Call call, Step next) {
    call.request.set_group(group_.value());
    call.done = [self = shared_from_this(), next](net::CallResult result) {
      self->router_.on_meta([self, next, result = std::move(result)](MetaGroup& meta) {
        (*self.*next)(meta, result);
      });
    };
    router_.send_request(std::move(call), kCopyStepLimit);
  }

  void create_stream(MetaGroup& meta) {
    meta.create_stream({.name = std::string(kAuditStream),
                        .settings = {.shards = 1,
                                     .retention_ms = copier_.options_.retention_ms,
                                     .retention_bytes = -1},
                        .deadline = deadline(),
                        .internal = true},
                       finish(meta));
  }

  void change_retention(MetaGroup& meta, const net::StreamRoute& stream) {
    const std::int64_t wanted = copier_.options_.retention_ms;
    const auto ticket = std::make_shared<AuditTicket>();
    ticket->without_users = true;
    schema::AuditEvent& event = ticket->event;
    event.set_time_us(to_micros(router_.now().wall));
    event.set_kind("change");
    event.set_action("change stream");
    event.set_name(stream.name);
    event.set_user(Caller::kNode);
    event.set_outcome("done");
    event.set_detail(fmt::format("retention={} (was {})", age_limit_text(wanted),
                                 age_limit_text(stream.retention_ms)));
    meta.with_audit(ticket, [&] {
      meta.change_stream(stream.name, {.retention_ms = wanted}, deadline(), finish(meta));
    });
  }

  void read_last_record(MetaGroup& meta, const net::CallResult& bounds) {
    if (bounds.error) return copier_.note_failure(*bounds.error);
    end_ = bounds.response.offsets().watermark();
    if (bounds.response.offsets().start_offset() >= end_) return confirm(meta);
    net::Call call;
    wire::ReadRequest& read = *call.request.mutable_read();
    read.set_stream(stream_.value());
    read.set_from_offset(end_ - 1);
    read.set_bytes_max(1);
    read.set_linearizable(true);
    send(std::move(call), &Round::take_last_record);
  }

  void take_last_record(MetaGroup& meta, const net::CallResult& read) {
    if (read.error) {
      // A record that is lost for good must not stop the audit log.
      const Errc code = read.error->code();
      if (code == Errc::kCorrupt || code == Errc::kTrimmed) return confirm(meta);
      return copier_.note_failure(*read.error);
    }
    const auto& batches = read.response.read().batches();
    if (!batches.empty() && batches[0].bytes() <= read.payload.size()) {
      if (auto last = last_audit_record(read.payload.bytes().first(batches[0].bytes()))) {
        last_ = *std::move(last);
        last_->offset = end_ - 1;
      }
    }
    confirm(meta);
  }

  // Afterwards the outbox knows every event that the stream had, even if this leader was deposed.
  void confirm(MetaGroup& meta) {
    meta.when_current(deadline(), [self = shared_from_this(), &meta](const Result<void>& current) {
      current ? self->append(meta) : self->copier_.note_failure(current.error());
    });
  }

  void append(MetaGroup& meta) {
    const AuditOutbox& outbox = meta.audit();
    const AuditHead& head = outbox.head();
    // An earlier round has appended events, but has not removed them from the outbox.
    if (last_ && last_->event > head.event && last_->event <= outbox.last_event()) {
      return remove_from_outbox(meta, *last_);
    }
    if (outbox.events().empty()) return;
    // Linking to the hash that was recorded keeps an edit of the last record detectable.
    const bool at_head = head.event > 0 && head.offset + 1 == end_;
    AuditBatch batch(end_ == 0 ? std::string() : (last_ && !at_head ? last_->hash : head.hash));
    const WallTime now = router_.now().wall;
    if (head.event > 0 && end_ <= head.offset) {
      schema::AuditEvent lost =
          audit_gap_event("lose events", "the newest records of the audit log are missing", now);
      lost.set_count(head.offset + 1 - end_);
      batch.add(lost, 0, now);
    }
    for (const auto& [number, bytes] : outbox.events()) {
      if (batch.builder().bytes() > kCopyBatchBytesMax) break;
      schema::AuditEvent event;
      CHECK(event.ParseFromString(bytes));
      batch.add(event, number, now);
      appended_.event = number;
    }
    appended_.offset = end_ + batch.builder().record_count() - 1;
    appended_.hash = batch.hash();
    auto built = batch.builder().build(std::nullopt, Codec::kNone);
    if (!built) return copier_.note_failure(built.error());
    net::Call call;
    call.request.mutable_append()->set_stream(stream_.value());
    call.request.mutable_append()->set_expected_offset(end_);
    call.payload = Payload(*std::move(built));
    send(std::move(call), &Round::take_append_result);
  }

  void take_append_result(MetaGroup& meta, const net::CallResult& result) {
    if (result.error) return copier_.note_failure(*result.error);
    remove_from_outbox(meta, appended_);
  }

  void remove_from_outbox(MetaGroup& meta, const AuditHead& head) {
    meta.execute(encode_audit_copied(head), deadline(), finish(meta), EntryUse::kFreesSpace);
  }

  AuditCopier& copier_;
  const Router& router_;
  StreamId stream_;
  GroupId group_;
  // The next offset of the stream, and its last record if that is readable.
  std::uint64_t end_ = 0;
  std::optional<AuditHead> last_;
  // The last record that this round appends.
  AuditHead appended_;
};

AuditCopier::AuditCopier(const Router& router, Options options)
    : router_(router), options_(std::move(options)) {}

void AuditCopier::wake() {
  router_.on_meta([this](MetaGroup& meta) { start(meta); });
}

void AuditCopier::start(MetaGroup& meta) {
  pending_ = meta.audit().events().size();
  if (!meta.replica().admitting()) return warn_at_.reset();
  if (meta.audit().last_event() == 0 || router_.metadata().is_forming() || !round_.expired() ||
      router_.now().monotonic < retry_at_) {
    return;
  }
  const auto table = router_.table();
  const net::StreamRoute* const stream = table->find(kAuditStream);
  // A new node that merely lacks the setting must not delete years of events once it leads.
  const bool changes_retention = stream != nullptr && !options_.retention_is_default &&
                                 stream->retention_ms != options_.retention_ms;
  if (pending_ == 0 && !changes_retention) return;
  const auto round = std::make_shared<Round>(*this);
  round_ = round;
  round->begin(meta);
}

void AuditCopier::note_failure(const Error& error) {
  const MonotonicTime now = router_.now().monotonic;
  retry_at_ = now + kCopyRetryDelay;
  if (!warn_at_) warn_at_ = now + kCopyFirstWarning;
  if (now < *warn_at_) return;
  warn_at_ = now + kMinute;
  options_.warn(
      fmt::format("cannot copy {} audit events to '{}' (at {}, changes need the token): {}",
                  pending_.load(), kAuditStream, AuditOutbox::kEventsMax, error.message()));
}

}  // namespace lignum::server
