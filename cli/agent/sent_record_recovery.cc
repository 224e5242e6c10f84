#include "cli/agent/sent_record_recovery.h"

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <variant>
#include <vector>

#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "net/client/client.h"
#include "net/client/tail/reverse_tail.h"
#include "net/client/tail/tail_cursor.h"
#include "net/wire/cluster_lineage.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record_fields.h"

namespace lignum::cli {

namespace {

using Positions = std::unordered_map<std::string, FilePosition>;

constexpr Offset kNoOffset(std::uint64_t{1} << 62U);

TailOptions own_tail(const OwnRecords& own, TailOptions options) {
  if (own.names.size() > kOwnNamesMax) return options;
  options.position_names = own.names;
  // An agent without files still checks its anchor, and no names would mean an ordinary read.
  options.position_names.emplace_back();
  return options;
}

Result<void> await_accepted(Client& client, std::string_view stream, ShardNumber shard) {
  const auto refused = client.append_expecting(stream, shard, kNoOffset, {Record{}});
  if (refused || refused.error().code() == Errc::kOffsetMismatch) return {};
  return std::unexpected(refused.error());
}

void note(const ReadRecord& record, Positions& positions) {
  for (const FieldView& field : record.fields) {
    if (field.name != kPositionField) continue;
    for (const auto& [name, sent] : parse_file_positions(field.value)) {
      FilePosition& last = positions[std::string(name)];
      if (sent.position >= last.position) {
        last.position = sent.position;
        last.tail = sent.tail;
        last.is_encrypted = sent.is_encrypted;
      }
      for (std::size_t i = 0; i < sent.ends.size(); ++i) {
        last.ends.at(i) = std::max(last.ends.at(i), sent.ends.at(i));
      }
    }
  }
}

// Returns true if the log ends before the position or has another history. The stream was then
// recreated or rolled back, so it has no records of this agent after that position.
bool is_other_log(const Error& error) {
  return error.code() == Errc::kOffsetOutOfRange || error.code() == Errc::kOtherHistory;
}

Result<void> read_shard(const OwnRecords& own, std::string_view stream, const ShardOffset& from,
                        const StreamDescription::Shard& shard, SentRecords& sent) {
  constexpr std::chrono::milliseconds kWait{100};
  auto tail = own.client.tail(
      own_tail(own, {.streams = {std::string(stream)},
                     .shard = ShardNumber(from.shard),
                     .start = {.kind = TailStart::Kind::kOffset, .offset = Offset(from.offset)},
                     .skip_gaps = true}));
  if (!tail && is_other_log(tail.error())) return {};
  if (!tail) return std::unexpected(std::move(tail).error());
  for (Offset next = std::max(Offset(from.offset), shard.start);;) {
    const auto item = (*tail)->next(kWait);
    if (!item && is_other_log(item.error())) return {};
    TRY(item);
    if (std::holds_alternative<Tail::End>(*item)) {
      if (next < shard.next) sent.some_erased = true;
      return {};
    }
    if (const auto* record = std::get_if<ReadRecord>(&*item)) {
      if (std::exchange(next, record->offset.next()) < record->offset) sent.some_erased = true;
      note(*record, sent.positions);
    }
  }
}

std::string_view field_of(const ReadRecord& record, std::string_view name) {
  const auto field = std::ranges::find(record.fields, name, &FieldView::name);
  return field == record.fields.end() ? std::string_view() : field->value;
}

// The next file may exist this long before the last record of its predecessor is in the log.
constexpr Duration kSlack = kSecond;

// Reconstructs the state of a followed file from one of its records.
TrackedFile tracked_in(const ReadRecord& record, std::string_view name, const FilePosition& sent,
                       std::string_view position_key) {
  constexpr std::int64_t kNsPerUs = 1000;
  const auto tail = plain_tail(name, sent, position_key);
  return TrackedFile{.name = std::string(name),
                     .path = std::string(field_of(record, kFileField)),
                     .id = {},
                     .trace = {.end = tail ? sent.position : 0, .tail = tail.value_or(0)},
                     .position = sent.position,
                     .seen_ns = to_micros(record.append_time - kSlack) * kNsPerUs};
}

// Decodes the hexadecimal NodeStat::cluster_id.
std::string cluster_bytes(std::string_view hex) {
  std::string bytes;
  for (; hex.size() >= 2; hex.remove_prefix(2)) {
    unsigned char byte = 0;
    const std::string_view digits = hex.substr(0, 2);
    std::from_chars(digits.data(), digits.data() + digits.size(), byte, 16);
    bytes.push_back(static_cast<char>(byte));
  }
  return bytes;
}

// Like has_record(), for an offset that a read has skipped. An erased record keeps its append time,
// so a lookup by time tells it from a lost one. The agent must not send an erased line again.
Result<bool> was_erased(const OwnRecords& own, const std::string& stream, const Anchor& anchor) {
  TRY_ASSIGN(later,
             own.client.tail(own_tail(own, {.streams = {stream},
                                            .shard = ShardNumber(anchor.location.shard),
                                            .start = {.kind = TailStart::Kind::kTime,
                                                      .time = anchor.append_time + Duration(1)}})));
  TRY_ASSIGN(positions, net::parse_cursor(later->cursor()));
  return !positions.empty() && positions.begin()->second.offset > Offset(anchor.location.offset);
}

// True unless the offset of the anchor is missing, or holds a later record.
Result<bool> has_record(const OwnRecords& own, const std::string& stream, const Anchor& anchor) {
  constexpr std::chrono::milliseconds kWait{100};
  TRY_ASSIGN(tail,
             own.client.tail(own_tail(own, {.streams = {stream},
                                            .shard = ShardNumber(anchor.location.shard),
                                            .start = {.kind = TailStart::Kind::kOffset,
                                                      .offset = Offset(anchor.location.offset)},
                                            .skip_gaps = true})));
  for (;;) {
    TRY_ASSIGN(item, tail->next(kWait));
    const auto* const record = std::get_if<ReadRecord>(&item);
    if (record != nullptr && record->append_time <= anchor.append_time) return true;
    if (const auto* gap = std::get_if<Gap>(&item)) return gap->reason == Errc::kTrimmed;
    if (record != nullptr || std::holds_alternative<Tail::End>(item))
      return was_erased(own, stream, anchor);
  }
}

}  // namespace

Result<void> check_writable(Client& client, std::string_view stream) {
  return await_accepted(client, stream, ShardNumber(0));
}

Result<AnchorStatus> check_anchor(const OwnRecords& own, const StreamDescription& stream,
                                  const std::string& cluster, const Anchor& anchor) {
  if (stream.id != StreamId(anchor.stream) || anchor.location.shard >= stream.shards.size()) {
    // The backup may be older than the stream.
    const bool restored = net::replaces(cluster_bytes(cluster), cluster_bytes(anchor.cluster));
    return restored ? AnchorStatus::kLost : AnchorStatus::kOtherStream;
  }
  const auto present = has_record(own, stream.name, anchor);
  if (present) return *present ? AnchorStatus::kPresent : AnchorStatus::kLost;
  if (is_other_log(present.error())) return AnchorStatus::kLost;
  if (present.error().code() != Errc::kPermissionDenied) return std::unexpected(present.error());
  // The offset exists, or no read would have been sent.
  const bool is_last = stream.shards[anchor.location.shard].last_append == anchor.append_time;
  return cluster == anchor.cluster || is_last ? AnchorStatus::kPresent : AnchorStatus::kLost;
}

std::uint64_t SurvivingRecords::resume_at(const std::string& name, const Progress& file) const {
  constexpr std::int64_t kNsPerUs = 1000;
  if (const auto found = sent.find(name); found != sent.end()) {
    return std::min(file.position, found->second.position);
  }
  const bool sent_long_ago = wall_time(file.active_ns / kNsPerUs) < horizon;
  return sent_long_ago ? file.position : std::min(file.position, file.start);
}

Result<SurvivingRecords> find_survivors(const OwnRecords& own, const StreamDescription& stream,
                                        const Anchor& lost, std::set<std::string> names) {
  constexpr std::chrono::milliseconds kWait{100};
  ReverseTail tail(own.client,
                   own_tail(own, {.streams = {stream.name},
                                  .until = lost.append_time + Duration(1),
                                  .skip_gaps = true}),
                   {}, stream.created);
  SurvivingRecords found;
  WallTime oldest;
  std::size_t searched = 0;
  while (searched < kSearchedMax && !names.empty()) {
    TRY_ASSIGN(item, tail.next(kWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    const auto* const record = std::get_if<ReadRecord>(&item);
    if (record == nullptr) continue;
    if (searched++ == 0) {
      found.newest = {
          .cluster = {},
          .stream = stream.id.value(),
          .location = {.shard = record->shard.value(), .offset = record->offset.value()},
          .append_time = record->append_time};
    }
    oldest = record->append_time;
    for (const auto& [name, sent] : parse_file_positions(field_of(*record, kPositionField))) {
      if (names.erase(std::string(name)) > 0) note(*record, found.sent);
    }
  }
  const bool trimmed = std::ranges::any_of(
      stream.shards, [](const StreamDescription::Shard& shard) { return shard.start > Offset(0); });
  if (trimmed || searched == kSearchedMax) found.horizon = oldest;
  return found;
}

Result<LastPositions> find_last_positions(Client& client, LostAgent agent) {
  constexpr std::chrono::milliseconds kWait{100};
  TRY_ASSIGN(description, client.describe_stream(agent.stream));
  for (const StreamDescription::Shard& shard : description.shards) {
    TRY(await_accepted(client, agent.stream, shard.number));
  }
  ReverseTail tail(client, {.streams = {agent.stream}, .skip_gaps = true}, {}, description.created);
  LastPositions last;
  std::unordered_set<std::string> names;
  // Files that were rotated shortly before are needed, too.
  WallTime oldest = WallTime::min();
  for (std::size_t searched = 0; searched < kSearchedMax;) {
    TRY_ASSIGN(item, tail.next(kWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    const auto* const record = std::get_if<ReadRecord>(&item);
    if (record == nullptr) continue;
    ++searched;
    if (record->append_time < oldest) break;
    note(*record, last.sent);
    const auto positions = parse_file_positions(field_of(*record, kPositionField));
    const std::string path(field_of(*record, kFileField));
    if (positions.empty() || path.empty() || field_of(*record, "host") != agent.host) continue;
    agent.paths.erase(path);
    const bool is_complete = agent.paths.empty() && !agent.has_journal;
    if (is_complete) oldest = std::max(oldest, record->append_time - 2 * kSlack);
    for (const auto& [name, sent] : std::views::reverse(positions)) {
      if (!names.emplace(name).second) continue;
      last.files.push_back(tracked_in(*record, name, sent, agent.position_key));
      // The real inode is unknown, so assign a unique placeholder.
      last.files.back().id.inode = names.size();
    }
  }
  std::ranges::reverse(last.files);
  return last;
}

Result<SentRecords> find_sent_records(const OwnRecords& own, std::string_view stream,
                                      const std::vector<ShardOffset>& locations) {
  TRY_ASSIGN(description, own.client.describe_stream(stream));
  SentRecords sent;
  std::vector<ShardOffset> all = locations;
  if (all.size() > 1) {
    const std::uint32_t last = std::ranges::max(all, {}, &ShardOffset::shard).shard;
    for (std::uint32_t shard = last + 1; shard < description.shards.size(); ++shard) {
      all.push_back({.shard = shard, .offset = 0});
    }
  }
  for (const ShardOffset& location : all) {
    // Otherwise the stream was created again with fewer shards.
    const auto found = std::ranges::find(description.shards, ShardNumber(location.shard),
                                         &StreamDescription::Shard::number);
    if (found == description.shards.end()) continue;
    TRY(await_accepted(own.client, stream, ShardNumber(location.shard)));
    TRY(read_shard(own, stream, location, *found, sent));
  }
  return sent;
}

}  // namespace lignum::cli
