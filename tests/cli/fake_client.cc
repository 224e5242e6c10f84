// Implements FakeClient, the in-memory client of the logctl tests.

#include "tests/cli/fake_client.h"
#include "raft/base/time.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum::cli {

namespace {

std::unexpected<Error> no_stream(std::string_view name) {
  return fail(Errc::kNotFound, fmt::format("stream '{}' does not exist", name));
}

// Iterates over the records that existed when the tail was created.
class FakeTail final : public Tail {
 public:
  struct Entry {
    std::string stream;
    StreamId id;
    FakeClient::Stored stored;
  };
  // `begin` is the first requested offset.
  FakeTail(std::uint64_t begin, std::vector<Entry> entries, std::vector<Gap> gaps,
           std::optional<Error> stalled)
      : begin_(begin),
        entries_(std::move(entries)),
        gaps_(gaps.begin(), gaps.end()),
        stalled_(std::move(stalled)) {}

  Result<Item> next(std::chrono::milliseconds /*wait*/) override {
    if (stopped_) return End{};
    if (!gaps_.empty()) {
      Gap gap = gaps_.front();
      gaps_.pop_front();
      return gap;
    }
    if (at_ == entries_.size()) {
      if (!std::exchange(idled_, true)) return Idle{.stalled = stalled_};
      return End{};
    }
    return read(entries_[at_++], fields_);
  }
  static ReadRecord read(const Entry& entry, std::vector<FieldView>& fields) {
    const Record& record = entry.stored.record;
    fields.clear();
    for (const Field& field : record.fields) {
      fields.push_back({.name = field.name, .value = field.value});
    }
    ReadRecord read{.stream = entry.stream,
                    .stream_id = entry.id,
                    .shard = ShardNumber(entry.stored.shard),
                    .offset = Offset(entry.stored.offset),
                    .append_time = entry.stored.append_time,
                    .event_time = record.time.value_or(to_millis(entry.stored.append_time)),
                    .key = std::nullopt,
                    .value = record.value,
                    .level = record.level,
                    .fields = fields};
    if (record.key) read.key = *record.key;
    return read;
  }
  // Valid only for a tail of one single-shard stream.
  [[nodiscard]] std::string cursor() const override {
    return fmt::format("v2:1:0={}", at_ == 0 ? begin_ : entries_[at_ - 1].stored.offset + 1);
  }
  void stop() override { stopped_ = true; }

 private:
  const std::uint64_t begin_;
  const std::vector<Entry> entries_;
  std::deque<Gap> gaps_;
  const std::optional<Error> stalled_;
  std::vector<FieldView> fields_;
  std::size_t at_ = 0;
  bool idled_ = false;
  bool stopped_ = false;
};

bool wanted(const FakeTail::Entry& entry, const TailOptions& options) {
  const FakeClient::Stored& stored = entry.stored;
  if (options.shard && options.shard->value() != stored.shard) return false;
  if (options.until && stored.append_time >= *options.until) return false;
  if ((level_bit(stored.record.level) & options.level_mask) == 0) return false;
  std::vector<FieldView> fields;
  if (options.filter && !options.filter(FakeTail::read(entry, fields))) return false;
  if (options.start.kind == TailStart::Kind::kTime) {
    return stored.append_time >= options.start.time;
  }
  return options.start.kind != TailStart::Kind::kOffset ||
         stored.offset >= options.start.offset.value();
}

}  // namespace

FakeClient::Stream& FakeClient::make(const std::string& name, std::uint32_t shards) {
  Stream& stream = streams[name];
  stream.description = {.id = StreamId(streams.size()),
                        .name = name,
                        .retention = std::chrono::hours(24 * 7),
                        .retention_bytes = std::nullopt,
                        .created = now_,
                        .shards = {}};
  for (std::uint32_t shard = 0; shard < shards; ++shard) {
    StreamDescription::Shard described;
    described.number = ShardNumber(shard);
    described.group = GroupId(static_cast<std::uint32_t>(streams.size() % 8 + 1));
    stream.description.shards.push_back(described);
  }
  stream.next.resize(shards);
  return stream;
}

AppendAck FakeClient::store(Stream& stream, Record record, std::uint32_t shard) {
  const std::uint64_t offset = stream.next[shard]++;
  stream.description.shards[shard].next = Offset(offset + 1);
  now_ += Duration(1);
  stream.records.push_back(
      {.record = std::move(record), .append_time = now_, .offset = offset, .shard = shard});
  return {.stream = stream.description.id,
          .shard = ShardNumber(shard),
          .offset = Offset(offset),
          .append_time = now_};
}

Result<void> FakeClient::append(std::string_view stream, Record record, AppendCallback done) {
  const auto found = streams.find(stream);
  if (found == streams.end()) return no_stream(stream);
  if (refusal) {
    if (auto error = refusal(record)) return std::unexpected(*error);
  }
  std::optional<Error> error = outcome ? outcome(appends_++) : std::nullopt;
  Result<AppendAck> answer = error ? Result<AppendAck>(std::unexpected(*std::move(error)))
                                   : store(found->second, std::move(record), 0);
  replies_.emplace_back([done = std::move(done), answer = std::move(answer)] { done(answer); });
  if (!replies_at_flush) reply_to_all();
  return {};
}

void FakeClient::reply_to_all() {
  for (const auto& answer : std::exchange(replies_, {})) answer();
}

void FakeClient::flush() {
  calls.emplace_back("flush");
  reply_to_all();
}

Result<void> FakeClient::append_view(std::string_view stream, const BorrowedRecord& record,
                                     AppendListener& listener, std::uint64_t tag) {
  Record owned = net::to_owned_record(record, 0);
  owned.time = record.time;
  return append(stream, std::move(owned), [this, &listener, tag](const Result<AppendAck>& ack) {
    tell({.listener = &listener, .tag = tag, .ack = ack});
  });
}

void FakeClient::tell(Notification next) {
  notifications_.push_back(std::move(next));
  // A listener may append from its callback, so notifications are queued to avoid recursion.
  if (std::exchange(telling_, true)) return;
  while (!notifications_.empty()) {
    const Notification notification = notifications_.front();
    notifications_.pop_front();
    const std::array<std::uint64_t, 1> tags = {notification.tag};
    notification.listener->on_appended(tags, notification.ack);
  }
  telling_ = false;
}

Result<AppendAck> FakeClient::append_wait(std::string_view stream, Record record) {
  const auto found = streams.find(stream);
  if (found == streams.end()) return no_stream(stream);
  return store(found->second, std::move(record), 0);
}

Result<AppendAck> FakeClient::append_expecting(std::string_view stream, ShardNumber shard,
                                               Offset expected, std::vector<Record> records) {
  const auto found = streams.find(stream);
  if (found == streams.end()) return no_stream(stream);
  for (const Record& record : records) {
    if (auto error = refusal ? refusal(record) : std::nullopt) return std::unexpected(*error);
  }
  if (found->second.next.at(shard.value()) != expected.value()) {
    return fail(Errc::kOffsetMismatch, "the next offset is another one");
  }
  std::optional<AppendAck> first;
  for (Record& record : records) {
    const AppendAck ack = store(found->second, std::move(record), shard.value());
    if (!first) first = ack;
  }
  return *first;
}

Result<std::unique_ptr<Tail>> FakeClient::tail(TailOptions options) {
  tail_buffers.push_back(options.buffer_bytes_max);
  for (const SearchWork& work : search_work) {
    if (options.on_search) options.on_search(work);
  }
  std::vector<FakeTail::Entry> entries;
  for (const std::string& name : options.streams) {
    const auto found = streams.find(name);
    if (found == streams.end()) return no_stream(name);
    for (const Stored& stored : found->second.records) {
      FakeTail::Entry entry{.stream = name, .id = found->second.description.id, .stored = stored};
      if (wanted(entry, options)) entries.push_back(std::move(entry));
    }
  }
  std::ranges::sort(entries, {}, [](const auto& entry) { return entry.stored.append_time; });
  const auto vanishes = [&](const auto& entry) {
    return Offset(entry.stored.offset) == vanishing_offset;
  };
  if (options.start.kind == TailStart::Kind::kLast && entries.size() > options.start.count) {
    entries.erase(entries.begin(),
                  entries.end() - static_cast<std::ptrdiff_t>(options.start.count));
  }
  const auto missing = std::ranges::find_if(entries, vanishes);
  if (missing != entries.end() && options.start.kind == TailStart::Kind::kLast &&
      options.on_shortfall) {
    options.on_shortfall(missing->stored.append_time);
  }
  std::erase_if(entries, vanishes);
  if (options.start.kind == TailStart::Kind::kLatest) entries.clear();
  if (options.start.kind == TailStart::Kind::kCursor) {
    calls.push_back("cursor " + options.start.cursor);
  }
  return std::make_unique<FakeTail>(options.start.offset.value(), std::move(entries), gaps,
                                    stalled);
}

Result<StreamDescription> FakeClient::create_stream(std::string_view name, StreamOptions options) {
  last_create = options;
  if (streams.contains(name)) {
    return fail(Errc::kAlreadyExists, fmt::format("stream '{}' exists with other settings", name));
  }
  Stream& stream = make(std::string(name), options.shards.value_or(4));
  if (options.retention) stream.description.retention = options.retention;
  if (options.retention && options.retention->count() < 0) stream.description.retention.reset();
  return stream.description;
}

Result<std::vector<StreamDescription>> FakeClient::list_streams() {
  std::vector<StreamDescription> descriptions;
  for (const auto& [name, stream] : streams) {
    if (name != "__audit") descriptions.push_back(stream.description);
  }
  return descriptions;
}

Result<StreamDescription> FakeClient::describe_stream(std::string_view name) {
  const auto found = streams.find(name);
  if (found == streams.end()) return no_stream(name);
  return found->second.description;
}

Result<Offset> FakeClient::trim(std::string_view stream, ShardNumber shard, Offset before) {
  calls.push_back(fmt::format("trim {}/{} {}", stream, shard.value(), before.value()));
  return before;
}

Result<void> FakeClient::erase(std::string_view stream, ShardNumber shard,
                               std::vector<RecordPosition> records) {
  for (const RecordPosition& record : records) {
    const auto error = erase_error ? erase_error(stream, record.offset) : std::nullopt;
    if (error) return std::unexpected(*error);
  }
  for (const RecordPosition& record : records) {
    calls.push_back(fmt::format("erase {}/{} {}", stream, shard.value(), record.offset.value()));
  }
  return {};
}

Result<StreamDescription> FakeClient::change_stream(std::string_view name, StreamChanges changes) {
  const auto found = streams.find(name);
  if (found == streams.end()) return no_stream(name);
  StreamDescription& description = found->second.description;
  if (changes.retention) description.retention = changes.retention;
  if (changes.retention_bytes) {
    description.retention_bytes = static_cast<std::uint64_t>(*changes.retention_bytes);
  }
  return description;
}

Result<std::optional<DeletedStream>> FakeClient::request_deletion(std::string_view name,
                                                                  DeletionOptions options) {
  if (options.dry_run) return std::nullopt;
  calls.push_back(fmt::format("delete {}", name));
  if (streams.erase(std::string(name)) == 0) return no_stream(name);
  return {};
}

Result<std::string> FakeClient::set_log_level(std::string_view level) {
  return std::exchange(log_level, std::string(level));
}

// ---------------------------------------------------------------- consumer groups

Result<ConsumerList> FakeClient::list_consumers(std::string_view name) {
  std::vector<ConsumerGroup> found;
  for (const auto& [known, group] : consumers) {
    if (name.empty() || name == known) found.push_back(group);
  }
  if (name.empty() || !found.empty()) return ConsumerList{.groups = std::move(found)};
  return fail(Errc::kNotFound, fmt::format("consumer group '{}' does not exist", name));
}

Result<std::vector<ConsumerOffset>> FakeClient::seek_consumers(const ConsumerSeek& seek,
                                                               const TailStart& to) {
  last_seek = to;
  const auto stream = streams.find(seek.stream);
  if (stream == streams.end()) return no_stream(seek.stream);
  std::vector<ConsumerOffset> offsets;
  for (std::uint32_t shard = 0; shard < stream->second.next.size(); ++shard) {
    if (seek.shard && seek.shard->value() != shard) continue;
    offsets.push_back({.shard = ShardNumber(shard), .offset = to.offset});
  }
  if (!seek.dry_run) calls.push_back(fmt::format("seek {} {}", seek.name, seek.stream));
  return offsets;
}

Result<void> FakeClient::forget_consumers(std::string_view name) {
  TRY(list_consumers(name));
  consumers.erase(std::string(name));
  return {};
}

// ---------------------------------------------------------------- users

Result<std::vector<User>> FakeClient::list_users() {
  std::vector<User> all;
  for (const auto& [name, user] : users) all.push_back(user);
  return all;
}

Result<NewKey> FakeClient::add_user(const User& user) {
  if (!users.emplace(user.name, user).second) {
    return fail(Errc::kAlreadyExists, fmt::format("user '{}' exists", user.name));
  }
  return add_key(user.name);
}

Result<void> FakeClient::set_user(const User& user) {
  users[user.name] = user;
  return {};
}

Result<void> FakeClient::remove_user(std::string_view name) {
  users.erase(users.find(name));
  return {};
}

Result<NewKey> FakeClient::add_key(std::string_view user) {
  const auto found = users.find(user);
  if (found == users.end()) {
    return fail(Errc::kNotFound, fmt::format("user '{}' does not exist", user));
  }
  std::vector<User::Key>& keys = found->second.keys;
  keys.push_back({.number = static_cast<std::uint32_t>(keys.size() + 1), .created = now_});
  return NewKey{.key = "lgn_" + std::string(43, 'k'), .cluster_key = std::string(43, 'c')};
}

Result<void> FakeClient::remove_key(std::string_view user, std::uint32_t number) {
  std::erase_if(users.find(user)->second.keys,
                [number](const User::Key& key) { return key.number == number; });
  return {};
}

}  // namespace lignum::cli
