#include "server/consumers/coordinator.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/hash_ring.h"
#include "net/routing/routing_table.h"
#include "net/wire/budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/stream_settings.h"
#include "server/base/waiters.h"
#include "server/consumers/consumer_membership.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

namespace {

// All consumer groups are looked at together, at most so often.
constexpr std::int64_t kSweepEveryUs = 50'000;
// Commands that one round of tidying proposes.
constexpr std::size_t kTidyCommandsMax = 256;
// Of the client's name in the id of a member.
constexpr std::size_t kClientInIdBytesMax = 128;

}  // namespace

std::optional<ConsumersHome> find_home(const net::RoutingTable& table, const std::string& name) {
  const net::StreamRoute* const stream = table.find(kConsumersStream);
  if (stream == nullptr) return std::nullopt;
  const ShardNumber shard = net::shard_of_key(std::as_bytes(std::span(name)),
                                              static_cast<std::uint32_t>(stream->shards.size()));
  return ConsumersHome{.key = {.home = {.stream = stream->id, .shard = shard}, .name = name},
                       .group = stream->shards[shard.value()]};
}

Coordinator::Coordinator(Replica& replica, Ports& ports, const ShardState& state, Hooks hooks,
                         ConsumerLimits limits)
    : replica_(replica),
      ports_(ports),
      state_(state),
      hooks_(std::move(hooks)),
      limits_(std::move(limits)) {
  if (!limits_.memory) return;
  // No user has such a name.
  memory_ = *limits_.memory->try_acquire(
      {.name = "(consumer groups)", .direction = net::Account::Direction::kWrite}, 0);
}

void Coordinator::charge_memory() {
  const std::size_t bytes = state_.consumers().bytes() + member_bytes_;
  // A replica cannot refuse its state. The limits bound it.
  if (bytes > memory_.units()) memory_.overdraw(bytes - memory_.units());
  if (bytes < memory_.units()) memory_.shrink(memory_.units() - bytes);
}

void Coordinator::begin() {
  end();
  tidy_at_ = now_us() + kTidyEveryUs;
  for (const auto& [key, stored] : state_.consumers().groups()) {
    schema::ConsumerMembers members;
    if (stored.members.empty() || !members.ParseFromString(stored.members)) continue;
    settle(
        lives_
            .emplace(key, Live{.members = Membership(members, now_us()), .creator = stored.creator})
            .first);
  }
}

void Coordinator::end() {
  ++reign_;
  for (auto& [key, live] : lives_) live.members.resign();
  lives_.clear();
  member_bytes_ = 0;
  creator_bytes_.clear();
  due_at_.reset();
}

Decision<void> Coordinator::check_serving(ShardKey home) const {
  if (!replica_.admitting()) return std::unexpected(Denial::kNotCoordinator);
  if (state_.find(home) == nullptr) return std::unexpected(Denial::kUnavailable);
  return {};
}

void Coordinator::settle(Lives::iterator live) {
  Membership& members = live->second.members;
  const std::string& creator = live->second.creator;
  // Unsigned arithmetic wraps around, so this also subtracts.
  const std::size_t added = members.bytes() - std::exchange(live->second.counted, members.bytes());
  member_bytes_ += added;
  creator_bytes_[creator] += added;
  if (creator_bytes_.at(creator) == 0) creator_bytes_.erase(creator);
  charge_memory();
  if (auto unsaved = members.take_unsaved(now_us())) {
    const bool empty = unsaved->empty();
    if (empty) unsaved = encode_empty(live->first, members.protocol_type());
    // The outcome may come at once, and settles it again.
    return propose(
        live->first.home, encode_set_members(live->first, *unsaved, creator, limits_.shard_bytes),
        EntryUse::kTakesSpace, [this, live, empty, reign = reign_](Decision<void> outcome) {
          if (reign != reign_) return;
          // It is smaller than any members, so none are stored that it must replace.
          if (empty && !outcome && outcome.error() == Denial::kFull) outcome = {};
          live->second.members.saved(outcome, now_us());
          settle(live);
        });
  }
  if (members.is_over()) {
    lives_.erase(live);
  } else if (const auto deadline = members.deadline()) {
    due_at_ = std::min(due_at_.value_or(*deadline), *deadline);
    replica_.wake_by(*due_at_);
  }
}

schema::ConsumerMembers Coordinator::stored_members(const ConsumerKey& key) const {
  schema::ConsumerMembers members;
  const StoredConsumers* const stored = state_.consumers().find(key);
  if (stored == nullptr || !members.ParseFromString(stored->members)) return {};
  return members;
}

std::string Coordinator::encode_empty(const ConsumerKey& key, const std::string& type) const {
  const schema::ConsumerMembers last = stored_members(key);
  std::set<std::uint64_t> unread(last.unread_streams().begin(), last.unread_streams().end());
  for (const schema::ConsumerMember& member : last.members()) {
    for (const schema::ShardName& shard : member.shards()) unread.insert(shard.stream());
  }
  if (const StoredConsumers* const stored = state_.consumers().find(key)) {
    for (const auto& [shard, committed] : stored->offsets) unread.erase(shard.stream.value());
  }
  schema::ConsumerMembers empty;
  empty.set_protocol_type(type);
  empty.mutable_unread_streams()->Add(unread.begin(), unread.end());
  return empty.SerializeAsString();
}

void Coordinator::propose(ShardKey home, Payload command, EntryUse use, Tell<void> tell) {
  if (command.size() > ConsumerTable::kPartBytesMax) return tell(std::unexpected(Denial::kFull));
  const Result<LogId> id = hooks_.propose(std::move(command), use);
  if (!id) {
    const bool leads = replica_.admitting() && id.error().code() != Errc::kNotLeader;
    return tell(std::unexpected(leads ? Denial::kUnavailable : Denial::kNotCoordinator));
  }
  const auto waits = replica_.wait_for(*id, now_us() + kDeadlineUs,
                                       [this, home, tell = std::move(tell)](Fate fate) mutable {
                                         if (fate != Fate::kApplied)
                                           return tell(std::unexpected(Denial::kNotCoordinator));
                                         if (state_.find(home) == nullptr)
                                           return tell(std::unexpected(Denial::kNotCoordinator));
                                         if (!state_.consumers().last_fitted())
                                           return tell(std::unexpected(Denial::kFull));
                                         tell({});
                                       });
  CHECK(waits.has_value());
}

bool Coordinator::has_room(const Live& live, const schema::ConsumerMember& member) const {
  const std::size_t bytes = Membership::bytes_of(member);
  // Members that join again have a higher limit, so that new ones cannot block a rebalance.
  const std::size_t factor = member.id().empty() ? 1 : 2;
  if (live.creator.empty()) return member_bytes_ + bytes <= factor * limits_.member_bytes;
  const std::size_t added = bytes - std::min(bytes, live.members.bytes_replaced_by(member));
  if (added == 0) return true;
  // The rule of net/wire/budget.h: afterwards the creator holds no more than remains free.
  const auto held = creator_bytes_.find(live.creator);
  const std::size_t free =
      limits_.member_bytes - std::min(limits_.member_bytes, member_bytes_ + added);
  return added + (held == creator_bytes_.end() ? 0 : held->second) <= factor * free;
}

void Coordinator::join(const ConsumerKey& key, JoinWish wish, Tell<Generation> tell) {
  if (const auto serving = check_serving(key.home); !serving) {
    return tell(std::unexpected(serving.error()));
  }
  const auto [live, fresh] = lives_.try_emplace(key);
  if (fresh) {
    const StoredConsumers* const stored = state_.consumers().find(key);
    live->second.creator =
        stored == nullptr || stored->creator.empty() ? wish.user : stored->creator;
  }
  if (!has_room(live->second, wish.member)) {
    if (fresh) lives_.erase(live);
    return tell(std::unexpected(Denial::kFull));
  }
  // The time tells it from the ids of other leaders, and of the cluster before a restore.
  std::string id = fmt::format("{}-{:x}-{:x}", wish.member.client().substr(0, kClientInIdBytesMax),
                               ports_.now().wall_us, ++members_made_);
  live->second.members.join(std::move(wish), std::move(id), now_us(), std::move(tell));
  settle(live);
}

void Coordinator::sync(const ConsumerKey& key, const Claim& claim,
                       std::vector<Assignment> assignments, Tell<std::string> tell) {
  if (const auto serving = check_serving(key.home); !serving) {
    return tell(std::unexpected(serving.error()));
  }
  const auto live = lives_.find(key);
  if (live == lives_.end()) return tell(std::unexpected(Denial::kUnknownMember));
  live->second.members.sync(claim, std::move(assignments), now_us(), std::move(tell));
  settle(live);
}

Decision<void> Coordinator::heartbeat(const ConsumerKey& key, const Claim& claim) {
  TRY(check_serving(key.home));
  const auto live = lives_.find(key);
  if (live == lives_.end()) return std::unexpected(Denial::kUnknownMember);
  // It only moves a deadline further away, so there is nothing to settle.
  return live->second.members.heartbeat(claim, now_us());
}

Decision<void> Coordinator::leave(const ConsumerKey& key, const Claim& claim) {
  TRY(check_serving(key.home));
  const auto live = lives_.find(key);
  if (live == lives_.end()) return std::unexpected(Denial::kUnknownMember);
  const Decision<void> left = live->second.members.leave(claim, now_us());
  settle(live);
  return left;
}

void Coordinator::commit(const ConsumerKey& key, const Claim& claim,
                         const CommittedOffsets& offsets, Tell<void> tell) {
  Decision<void> allowed = check_serving(key.home);
  if (allowed) {
    const auto live = lives_.find(key);
    allowed = live == lives_.end() ? Membership().check_commit(claim, now_us())
                                   : live->second.members.check_commit(claim, now_us());
  }
  if (!allowed || offsets.empty()) return tell(allowed);
  propose(key.home, encode_commit_offsets(key, offsets, claim.user, limits_.shard_bytes),
          EntryUse::kTakesSpace, std::move(tell));
}

void Coordinator::forget(const ConsumerKey& key, Tell<void> tell) {
  when_current([this, key, tell = std::move(tell)](Decision<void> current) mutable {
    if (!current) return tell(current);
    // A session that has just ended must not wait for the next sweep.
    if (const auto due = lives_.find(key); due != lives_.end()) {
      due->second.members.on_timer(now_us());
      settle(due);
    }
    const auto live = lives_.find(key);
    if (live != lives_.end() && live->second.members.phase() != Membership::Phase::kEmpty) {
      return tell(std::unexpected(Denial::kHasMembers));
    }
    // The departure of the last member may still be on its way into the state.
    if (live == lives_.end() && state_.consumers().find(key) == nullptr) {
      return tell(std::unexpected(Denial::kNotFound));
    }
    propose(key.home, encode_forget_consumers(key, std::nullopt), EntryUse::kGivesSpaceBack,
            std::move(tell));
  });
}

void Coordinator::forget_offsets(const ConsumerKey& key, const std::set<ShardKey>& shards,
                                 Tell<void> tell) {
  const Decision<void> serving = check_serving(key.home);
  if (!serving || shards.empty()) return tell(serving);
  propose(key.home, encode_forget_shards(key, shards), EntryUse::kGivesSpaceBack, std::move(tell));
}

void Coordinator::when_current(Tell<void> tell) {
  if (!replica_.admitting()) return tell(std::unexpected(Denial::kNotCoordinator));
  if (replica_.leads_alone()) return tell({});
  replica_.confirm_read(now_us() + kDeadlineUs,
                        [this, tell = std::move(tell)](const Result<void>& confirmed) mutable {
                          if (confirmed && replica_.admitting()) return tell({});
                          tell(std::unexpected(Denial::kNotCoordinator));
                        });
}

std::optional<ConsumersView> Coordinator::view(const ConsumerKey& key) const {
  const auto live = lives_.find(key);
  const StoredConsumers* const stored = state_.consumers().find(key);
  if (live == lives_.end() && stored == nullptr) return std::nullopt;
  ConsumersView view;
  view.phase = phase(key);
  view.members = live == lives_.end() ? stored_members(key) : live->second.members.record();
  if (stored != nullptr) {
    view.offsets = stored->offsets;
    view.active = stored->active;
  }
  return view;
}

Membership::Phase Coordinator::phase(const ConsumerKey& key) const {
  const auto live = lives_.find(key);
  return live == lives_.end() ? Membership::Phase::kEmpty : live->second.members.phase();
}

std::string Coordinator::protocol_type(const ConsumerKey& key) const {
  const auto live = lives_.find(key);
  return live == lives_.end() ? stored_members(key).protocol_type()
                              : live->second.members.protocol_type();
}

std::vector<std::string> Coordinator::names(ShardKey home) const {
  std::set<std::string> names;
  const auto collect = [&](const auto& groups) {
    for (auto each = groups.lower_bound({.home = home, .name = {}});
         each != groups.end() && each->first.home == home; ++each) {
      names.insert(each->first.name);
    }
  };
  collect(lives_);
  collect(state_.consumers().groups());
  return {names.begin(), names.end()};
}

std::optional<std::int64_t> Coordinator::on_timer(const Now& now) {
  // Covers a start, a snapshot and a lost leadership.
  charge_memory();
  if (!replica_.admitting()) {
    // A replica that halts does not report that it has lost the leadership.
    if (!lives_.empty()) end();
    return std::nullopt;
  }
  if (now.monotonic_us >= tidy_at_) {
    tidy_at_ = now.monotonic_us + (tidy() ? kTidyEveryUs : Membership::kSaveRetryUs);
  }
  if (!due_at_ || now.monotonic_us < *due_at_) return due_at_;
  due_at_.reset();
  for (auto each = lives_.begin(); each != lives_.end();) {
    const auto live = each++;
    live->second.members.on_timer(now.monotonic_us);
    settle(live);
  }
  if (due_at_) due_at_ = std::max(*due_at_, now.monotonic_us + kSweepEveryUs);
  return due_at_;
}

bool Coordinator::tidy() {
  if (state_.consumers().groups().empty()) return true;
  const std::optional<TimeUs> with_offsets = hooks_.stamped_before(kKeptMs);
  const std::optional<TimeUs> without_offsets = hooks_.stamped_before(kEmptyKeptMs);
  std::vector<std::pair<ShardKey, Payload>> commands;
  for (const auto& [key, stored] : state_.consumers().groups()) {
    if (commands.size() == kTidyCommandsMax) break;
    const std::optional<TimeUs> idle_since =
        stored.offsets.empty() ? without_offsets : with_offsets;
    if (idle_since && stored.active <= *idle_since && !lives_.contains(key)) {
      commands.emplace_back(key.home, encode_forget_consumers(key, idle_since));
      continue;
    }
    std::set<StreamId> deleted;
    std::optional<StreamId> last;
    for (const auto& [shard, committed] : stored.offsets) {
      const bool first = std::exchange(last, shard.stream) != shard.stream;
      if (first && hooks_.is_deleted(shard.stream)) deleted.insert(shard.stream);
    }
    if (!deleted.empty()) commands.emplace_back(key.home, encode_forget_streams(key, deleted));
  }
  for (auto& [home, command] : commands) {
    // The next round finds again what fails.
    propose(home, std::move(command), EntryUse::kGivesSpaceBack, [](Decision<void> /*outcome*/) {});
  }
  return commands.size() < kTidyCommandsMax;
}

}  // namespace lignum::server
