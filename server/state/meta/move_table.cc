#include "server/state/meta/move_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/shard_state_codec.h"

namespace lignum::server {

namespace {

// A group stores a section under the number section * kStoredStep + shard. With more shards than
// that, sections of different shards would share a number.
static_assert(kShardsPerStreamMax <= net::kStoredStep);

template <class Body>
Result<net::StreamRoute*> stream_of(const Body& body,
                                    std::map<StreamId, net::StreamRoute>& streams) {
  const auto found = streams.find(StreamId(body.stream()));
  if (found == streams.end() || body.shard() >= found->second.shards.size()) {
    return fail(Errc::kNotFound, "the stream was deleted");
  }
  return &found->second;
}

net::MovedShard& moves_of(net::StreamRoute& stream, ShardNumber shard) {
  const net::MovedShard unmoved{.sections = stream.sections(shard)};
  return stream.moved.try_emplace(shard, unmoved).first->second;
}

Result<void> plan_move(const schema::PlanMove& body, WallTime now, net::StreamRoute& stream,
                       std::span<const GroupId> groups) {
  const ShardNumber shard(body.shard());
  const net::Section newest = stream.newest(shard);
  const GroupId to(body.group());
  // The plan was made from a routing table that may be stale. Without this check, a late or
  // repeated command would move the shard again, or withdraw the plan for a later move.
  if (body.number() != newest.number + 1) {
    return fail(Errc::kUnavailable, "the shard has moved meanwhile; retry");
  }
  // A plan that names the shard's current group withdraws the move.
  if (to != newest.group) {
    // This is checked when the command is applied, because an entry just before it may have changed
    // the stream, for example to a compacted one.
    TRY(check_move(stream, shard, to, groups));
    moves_of(stream, shard).plan = {.to = to, .since = now, .reason = body.reason()};
  } else if (newest.number == 0) {
    // The entry existed only for the plan, and the compactor skips every shard that has one.
    stream.moved.erase(shard);
  } else {
    // The sections must stay, because readers find the shard's records through them.
    moves_of(stream, shard).plan.reset();
  }
  return {};
}

}  // namespace

Payload encode_plan_move(const net::StreamRoute& stream, ShardNumber shard, GroupId to,
                         std::string_view reason) {
  schema::MetaCommand command;
  schema::PlanMove& body = *command.mutable_plan_move();
  body.set_stream(stream.id.value());
  body.set_shard(shard.value());
  body.set_number(stream.newest(shard).number + 1);
  body.set_group(to.value());
  body.set_reason(std::string(reason));
  return payload_of(command);
}

Payload encode_note_section(ShardKey shard, const net::Section& section) {
  schema::MetaCommand command;
  schema::NoteSection& body = *command.mutable_note_section();
  body.set_stream(shard.stream.value());
  body.set_shard(shard.shard.value());
  encode_section(section, *body.mutable_section());
  return payload_of(command);
}

Payload encode_forget_section(ShardKey shard, std::uint32_t number) {
  schema::MetaCommand command;
  schema::ForgetSection& body = *command.mutable_forget_section();
  body.set_stream(shard.stream.value());
  body.set_shard(shard.shard.value());
  body.set_number(number);
  return payload_of(command);
}

Payload encode_balance(bool on) {
  schema::MetaCommand command;
  command.set_balance_off(!on);
  return payload_of(command);
}

bool is_section_report(Bytes payload) {
  schema::MetaCommand command;
  return parse_proto(command, payload) &&
         (command.has_note_section() || command.has_forget_section() || command.has_note_growth());
}

Result<void> check_move(const net::StreamRoute& stream, ShardNumber shard, GroupId to,
                        std::span<const GroupId> groups) {
  if (std::ranges::find(groups, to) == groups.end()) {
    return fail(Errc::kNotFound,
                fmt::format("there is no data group {}; the cluster has the groups 1 to {}, and "
                            "'logctl groups add' adds more",
                            to.value(), groups.size()));
  }
  // A shard's state is handed to the new group in a single entry, and that of an internal stream
  // can be too large for one.
  if (is_internal_stream(stream.name)) {
    return fail(Errc::kInvalidArgument, "the shards of internal streams do not move");
  }
  // A compaction sees only one section. It could remove a tombstone while an older section still
  // has a value for that key, which would then reappear.
  if (is_compacted(stream)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' has cleanup.policy=compact, so its shards do not move",
                            stream.name));
  }
  const std::vector<net::Section> sections = stream.sections(shard);
  if (sections.size() <= net::kOlderSectionsMax &&
      sections.back().number < net::kSectionNumberMax) {
    return {};
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("{}/{} has moved {} times since its oldest record. It can move again "
                          "when retention or a trim has deleted the records below offset {}",
                          stream.name, shard.value(), sections.size() - 1,
                          sections[std::min<std::size_t>(1, sections.size() - 1)].first.value()));
}

void encode_moved(const net::StreamRoute& stream, schema::StreamRecord& record) {
  for (const auto& [shard, moved] : stream.moved) {
    schema::MovedShard& out = *record.add_moved();
    out.set_shard(shard.value());
    for (const net::Section& section : moved.sections) encode_section(section, *out.add_sections());
    if (!moved.plan) continue;
    out.set_planned_group(moved.plan->to.value());
    out.set_planned_us(to_micros(moved.plan->since));
    out.set_reason(moved.plan->reason);
  }
}

Result<void> decode_moved(const schema::StreamRecord& record, net::StreamRoute& stream) {
  for (const schema::MovedShard& each : record.moved()) {
    net::MovedShard moved;
    bool valid = each.shard() < stream.shards.size() && !each.sections().empty();
    for (const schema::SectionRecord& section : each.sections()) {
      const bool follows =
          moved.sections.empty() || section.number() == moved.sections.back().number + 1;
      valid = valid && follows && section.number() <= net::kSectionNumberMax;
      moved.sections.push_back(decode_section(section));
    }
    if (!valid || moved.sections.back().group != stream.shards[each.shard()]) {
      return fail(Errc::kCorrupt,
                  fmt::format("the sections of stream {} are inconsistent", stream.id.value()));
    }
    if (each.planned_group() != 0) {
      moved.plan = {.to = GroupId(each.planned_group()),
                    .since = wall_time(each.planned_us()),
                    .reason = each.reason()};
    }
    stream.moved.insert_or_assign(ShardNumber(each.shard()), std::move(moved));
  }
  return {};
}

Result<std::optional<StreamId>> MoveTable::apply(const schema::MetaCommand& command, WallTime now,
                                                 std::map<StreamId, net::StreamRoute>& streams,
                                                 std::span<const GroupId> groups) {
  if (command.has_plan_move()) {
    TRY_ASSIGN(stream, stream_of(command.plan_move(), streams));
    TRY(plan_move(command.plan_move(), now, *stream, groups));
    return stream->id;
  }
  if (command.has_note_section()) {
    const schema::NoteSection& body = command.note_section();
    TRY_ASSIGN(stream, stream_of(body, streams));
    const net::Section section = decode_section(body.section());
    if (std::ranges::find(groups, section.group) == groups.end()) {
      return fail(Errc::kNotFound, "the group of the section is not known");
    }
    if (note(*stream, ShardNumber(body.shard()), section, now)) return stream->id;
  } else if (command.has_forget_section()) {
    const schema::ForgetSection& body = command.forget_section();
    TRY_ASSIGN(stream, stream_of(body, streams));
    const ShardNumber shard(body.shard());
    // Reports are repeated, so the number must match. Otherwise a duplicate would forget the next
    // section as well, and its group would delete the records that it still has
    // (ShardMover::step_sealed()). The newest section stays, because it receives the appends.
    if (stream->oldest(shard).number == body.number() &&
        stream->newest(shard).number > body.number()) {
      std::vector<net::Section>& sections = moves_of(*stream, shard).sections;
      sections.erase(sections.begin());
      return stream->id;
    }
  } else {
    off_ = command.balance_off();
    changed_ = true;
  }
  return std::nullopt;
}

bool MoveTable::note(net::StreamRoute& stream, ShardNumber shard, net::Section section,
                     WallTime now) {
  const net::Section before = stream.newest(shard);
  // A lower number is a duplicate. A higher one can arrive after a recovery has made the metadata
  // forget several moves. Each group repeats its report, so the sections are relisted in order.
  if (section.number != before.number + 1 || section.number > net::kSectionNumberMax) return false;
  net::MovedShard& moved = moves_of(stream, shard);
  // The section is listed even if its plan was withdrawn or replaced. It may already contain
  // acknowledged records, and the seal of its predecessor cannot be undone.
  const std::optional<net::PlannedMove> plan = std::exchange(moved.plan, std::nullopt);
  section.listed = now;
  moved.sections.push_back(section);
  stream.shards[shard.value()] = section.group;
  moves_.push_back({.stream = stream.name,
                    .shard = shard,
                    .from = before.group,
                    .to = section.group,
                    .time = now,
                    .reason = plan && plan->to == section.group
                                  ? plan->reason
                                  : "the move had begun before it was withdrawn"});
  if (moves_.size() > kMovesRetained) moves_.pop_front();
  changed_ = true;
  return true;
}

std::optional<std::string> MoveTable::record() const {
  if (!off_ && moves_.empty()) return std::nullopt;
  schema::BalanceRecord record;
  record.set_off(off_);
  for (const Move& move : moves_) {
    schema::MoveRecord& out = *record.add_moves();
    out.set_stream(move.stream);
    out.set_shard(move.shard.value());
    out.set_from(move.from.value());
    out.set_to(move.to.value());
    out.set_time_us(to_micros(move.time));
    out.set_reason(move.reason);
  }
  return record.SerializeAsString();
}

Result<void> MoveTable::restore(std::string_view value) {
  schema::BalanceRecord record;
  if (!parse_proto(record, value) || std::cmp_greater(record.moves_size(), kMovesRetained)) {
    return fail(Errc::kCorrupt, "the record of the balancer cannot be read");
  }
  off_ = record.off();
  moves_.clear();
  for (const schema::MoveRecord& move : record.moves()) {
    moves_.push_back({.stream = move.stream(),
                      .shard = ShardNumber(move.shard()),
                      .from = GroupId(move.from()),
                      .to = GroupId(move.to()),
                      .time = wall_time(move.time_us()),
                      .reason = move.reason()});
  }
  return {};
}

bool MoveTable::take_changed() { return std::exchange(changed_, false); }

}  // namespace lignum::server
