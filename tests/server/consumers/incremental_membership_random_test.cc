// Random histories of one consumer group in the consumer protocol: members join, leave, crash and
// change their subscriptions, streams change, replies are lost, old requests arrive again, saves
// fail, and new coordinators resume from the stored state.
// LIGNUM_STRESS=full runs many more seeds; LIGNUM_SEED runs one.
//
// Invariants:
//   - no two consumers consume one shard, unless the timeout of one has expired;
//   - a member learns only the epoch and shards that are stored for it;
//   - a commit fails once another member has been given the shard;
//   - every request gets exactly one reply, and nothing is due before deadline();
//   - when the faults end, each subscribed shard has a consumer, and a new coordinator moves none.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <expected>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/consumers/assignors.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/incremental_membership.h"
#include "tests/server/consumers/fake_streams.h"

namespace lignum::server::incremental_membership_random_test {
namespace {

// How often the runs have met each case.
using CaseCounts = std::map<std::string_view, std::uint64_t>;

class IncrementalHistory {
 public:
  IncrementalHistory(std::uint64_t seed, CaseCounts& seen)
      : random_(seed), seen_(seen), assignor_(seed % 3 == 0 ? "range" : "uniform") {
    streams_.set(1, 5);
    streams_.set(2, 3);
    consumers_[0].instance = "static";
    for (Consumer& each : consumers_) restart(each);
  }

  void run() {
    for (int i = 0; i < 250 && !::testing::Test::HasFailure(); ++i) {
      disturb();
      check_owners();
      check_a_commit();
    }
    calm_down();
    members_.resign();
    EXPECT_EQ(open_, 0);
  }

 private:
  static constexpr Duration kTimeout = 10 * kSecond;

  // Like the real clients, it sends only what has changed, and everything after a failure.
  struct Consumer {
    std::optional<std::string> instance;
    std::string id;
    std::int32_t epoch = 0;
    // Empty: all streams.
    std::vector<std::string> names;
    SortedShards consumed, told;
    bool sends_all = true, sends_owned = false;
    // The number of the request whose reply it awaits.
    std::optional<int> awaited;
    // The coordinator has removed it, and it does not know yet.
    bool expired = false;
  };
  // A member was told that it has a shard in an epoch.
  struct Grant {
    std::string member;
    std::int32_t epoch = 0;
  };

  static void rejoin(Consumer& consumer) {
    consumer.epoch = HeartbeatParams::kJoin;
    consumer.consumed = consumer.told = {};
    consumer.sends_all = true;
    consumer.awaited.reset();
  }
  void restart(Consumer& consumer) {
    rejoin(consumer);
    consumer.id = fmt::format("m{}", ++numbers_);
  }

  void disturb() {
    Consumer& consumer = consumers_.at(random_.below(consumers_.size()));
    const std::uint64_t choice = random_.below(100);
    if (choice < 38) return beat(consumer);
    if (choice < 54) return catch_up(consumer);
    if (choice < 78) return finish_save();
    if (choice < 83) return pass(static_cast<std::int64_t>(random_.below(2500)) * kMillisecond);
    if (choice < 84) return pass(kTimeout - kSecond);
    if (choice < 90) return repeat_a_request();
    if (choice < 92) return change_coordinator();
    if (choice < 94) return change_a_stream();
    if (choice < 96) return subscribe(consumer);
    if (choice < 99) return leave(consumer);
    restart(consumer);
  }

  void beat(Consumer& consumer) {
    // It gives up on the previous request.
    if (consumer.awaited) consumer.sends_all = true;
    HeartbeatParams params{.member = consumer.id, .epoch = consumer.epoch};
    if (consumer.sends_all) {
      params.instance = consumer.instance;
      params.rebalance_ms = 1000;
      params.assignor = assignor_;
      params.names = consumer.names;
      params.pattern = consumer.names.empty() ? "." : "";
    }
    if (consumer.sends_all || consumer.sends_owned) params.owned = consumer.consumed;
    consumer.sends_all = consumer.sends_owned = false;
    consumer.awaited = ++numbers_;
    requests_.push_back(params);
    deliver(std::move(params), &consumer);
  }

  // The reply is dropped if `consumer` is null.
  void deliver(HeartbeatParams params, Consumer* consumer) {
    params.matcher = streams_.matcher();
    ++open_;
    members_.heartbeat(
        params, [](std::size_t /*added*/) { return true; }, now_,
        [this, consumer, id = params.member,
         number = numbers_](const CoordinatorResult<HeartbeatReply>& outcome) {
          --open_;
          if (outcome && outcome->epoch > 0) check_stored(id, *outcome);
          if (consumer == nullptr || consumer->awaited != number) return;
          if (!calm_ && random_.chance(1, 8)) return void(++seen_["lost reply"]);
          receive(*consumer, outcome);
        });
    begin_save();
  }

  void receive(Consumer& consumer, const CoordinatorResult<HeartbeatReply>& outcome) {
    consumer.awaited.reset();
    if (outcome) {
      consumer.expired = false;
      consumer.epoch = outcome->epoch;
      if (outcome->shards) consumer.told = *outcome->shards;
      // It starts on new shards at once, and is slow to give up the others.
      std::set<ShardKey> both(consumer.consumed.begin(), consumer.consumed.end());
      both.insert(consumer.told.begin(), consumer.told.end());
      consumer.sends_owned = consumer.sends_owned || both.size() > consumer.consumed.size();
      consumer.consumed.assign(both.begin(), both.end());
      return;
    }
    consumer.sends_all = true;
    const CoordinatorError error = outcome.error();
    if (error == CoordinatorError::kUnreleasedInstance) ++seen_["unreleased instance"];
    if (error == CoordinatorError::kUnknownMember || error == CoordinatorError::kFencedEpoch ||
        error == CoordinatorError::kFenced) {
      EXPECT_TRUE(in_timer_ || consumer.expired || consumer.epoch == 0)
          << consumer.id << " is fenced wrongly";
      ++seen_["fenced"];
      rejoin(consumer);
    }
  }

  static void catch_up(Consumer& consumer) {
    if (consumer.consumed != consumer.told) consumer.sends_owned = true;
    consumer.consumed = consumer.told;
  }

  void subscribe(Consumer& consumer) {
    consumer.names.clear();
    for (const char* const name : {"1", "2", "3"}) {
      if (random_.chance(1, 2)) consumer.names.emplace_back(name);
    }
    consumer.sends_all = true;
  }

  void leave(Consumer& consumer) {
    const HeartbeatParams params{
        .member = consumer.id,
        .epoch = consumer.instance ? HeartbeatParams::kLeaveTemporarily : HeartbeatParams::kLeave};
    restart(consumer);
    deliver(params, nullptr);
  }

  void repeat_a_request() {
    if (requests_.empty()) return;
    const std::size_t age = random_.below(std::min<std::size_t>(requests_.size(), 30));
    deliver(requests_[requests_.size() - 1 - age], nullptr);
  }

  void change_a_stream() {
    const std::uint64_t id = 1 + random_.below(streams_.next_id());
    const auto found = streams_.all().find(StreamId(id));
    if (found == streams_.all().end()) return streams_.set(streams_.next_id(), 2);
    const auto shards = static_cast<std::uint32_t>(found->second.shards.size());
    streams_.set(id, random_.chance(1, 3) ? 0 : shards + 1);
  }

  void begin_save() {
    if (!saving_) saving_ = members_.take_unsaved(now_);
  }
  void finish_save() {
    if (!saving_) return;
    const bool fails = !calm_ && random_.chance(1, 20);
    // A save that is reported as failed may still have taken effect.
    if (!fails || random_.chance(1, 2)) ASSERT_TRUE(stored_.ParseFromString(*saving_));
    // The coordinator keeps the epoch of a consumer group without members.
    if (stored_.members().empty()) stored_.set_generation(members_.record().generation());
    saving_.reset();
    if (fails) ++seen_["failed save"];
    members_.saved(
        fails ? std::unexpected(CoordinatorError::kUnavailable) : CoordinatorResult<void>(), now_);
    begin_save();
  }

  void change_coordinator() {
    if (saving_ && !saving_->empty() && random_.chance(1, 2)) {
      ASSERT_TRUE(stored_.ParseFromString(*saving_));
    }
    saving_.reset();
    members_.resign();
    members_ = IncrementalMembership(stored_, kTimeout, now_);
  }

  [[nodiscard]] std::set<std::string> member_ids() const {
    const schema::ConsumerMembers record = members_.record();
    std::set<std::string> ids;
    for (const schema::ConsumerMember& member : record.members()) ids.insert(member.id());
    return ids;
  }
  void pass(Duration duration) {
    now_ += duration;
    const bool due = members_.deadline().value_or(MonotonicTime::max()) <= now_;
    const std::set<std::string> before = member_ids();
    in_timer_ = true;
    members_.on_timer(now_);
    in_timer_ = false;
    const std::set<std::string> after = member_ids();
    EXPECT_TRUE(due || after == before);
    for (Consumer& each : consumers_) {
      if (before.contains(each.id) && !after.contains(each.id)) each.expired = true;
    }
    begin_save();
  }

  void check_stored(const std::string& id, const HeartbeatReply& reply) {
    const auto member = std::ranges::find(stored_.members(), id, &schema::ConsumerMember::id);
    ASSERT_NE(member, stored_.members().end()) << id << " is not stored";
    EXPECT_EQ(member->progress().epoch(), reply.epoch);
    if (!reply.shards) return;
    SortedShards assigned;
    for (int i = 0; i < member->shards_size() - member->progress().revoking(); ++i) {
      const schema::ShardName& name = member->shards(i);
      assigned.push_back({.stream = StreamId(name.stream()), .shard = ShardNumber(name.shard())});
    }
    EXPECT_TRUE(assigned == reply.shards);
    for (const ShardKey shard : assigned) {
      const Grant grant{.member = id, .epoch = reply.epoch};
      if (last_owners_[shard].member != id) last_owners_[shard] = grant;
      grants_.emplace_back(shard, grant);
    }
  }

  // Returns the consumer of each shard that exists.
  std::map<ShardKey, std::string> check_owners() {
    std::map<ShardKey, std::string> owners;
    for (const Consumer& each : consumers_) {
      for (const ShardKey shard : each.consumed) {
        if (each.expired || !streams_.all().contains(shard.stream)) continue;
        EXPECT_TRUE(owners.emplace(shard, each.id).second)
            << each.id << " and " << owners[shard] << " consume one shard";
      }
    }
    return owners;
  }

  void check_a_commit() {
    if (grants_.empty()) return;
    const auto& [shard, grant] = grants_[random_.below(grants_.size())];
    const auto allowed =
        members_.check_commit({.member = grant.member, .generation = grant.epoch}, {shard});
    if (!allowed && allowed.error() == CoordinatorError::kStaleEpoch) ++seen_["stale commit"];
    if (!allowed) return;
    ++seen_["commit"];
    EXPECT_EQ(last_owners_[shard].member, grant.member);
    EXPECT_LE(last_owners_[shard].epoch, grant.epoch);
  }

  void run_calmly(int seconds) {
    for (int i = 0; i < seconds; ++i) {
      for (Consumer& each : consumers_) {
        catch_up(each);
        beat(each);
        while (saving_ && !::testing::Test::HasFailure()) finish_save();
        check_owners();
      }
      pass(kSecond);
    }
  }
  void calm_down() {
    calm_ = true;
    // A repeated request may have restored an old subscription.
    for (Consumer& each : consumers_) each.sends_all = true;
    run_calmly(18);
    EXPECT_EQ(members_.phase(), ConsumerMembership::Phase::kStable);
    EXPECT_EQ(member_ids().size(), consumers_.size());
    std::size_t subscribed = 0;
    for (const auto& [id, stream] : streams_.all()) {
      const auto wants = [&](const Consumer& each) {
        return each.names.empty() || std::ranges::count(each.names, stream.name) > 0;
      };
      if (std::ranges::any_of(consumers_, wants)) subscribed += stream.shards.size();
    }
    const auto owners = check_owners();
    EXPECT_EQ(owners.size(), subscribed);
    const std::int32_t epoch = members_.record().generation();
    change_coordinator();
    for (Consumer& each : consumers_) each.sends_all = true;
    run_calmly(2);
    EXPECT_TRUE(check_owners() == owners);
    EXPECT_EQ(members_.record().generation(), epoch);
  }

  Random random_;
  CaseCounts& seen_;
  const std::string assignor_;
  bool calm_ = false;
  // A member may expire while it waits for a reply.
  bool in_timer_ = false;
  MonotonicTime now_ = monotonic_time(1);
  FakeStreams streams_;
  std::array<Consumer, 4> consumers_;
  // Numbers the member ids and the requests.
  int numbers_ = 0;
  // The number of requests without a reply.
  int open_ = 0;
  std::vector<HeartbeatParams> requests_;
  std::vector<std::pair<ShardKey, Grant>> grants_;
  std::map<ShardKey, Grant> last_owners_;
  schema::ConsumerMembers stored_;
  std::optional<std::string> saving_;
  IncrementalMembership members_{stored_, kTimeout, now_};
};

TEST(IncrementalMembershipHistory, PreservesInvariantsAndConverges) {
  const char* const stress = std::getenv("LIGNUM_STRESS");
  const char* const only = std::getenv("LIGNUM_SEED");
  const std::uint64_t runs = stress != nullptr && std::string_view(stress) == "full" ? 5'000 : 200;
  const std::uint64_t first = only == nullptr ? 1 : std::stoull(only);
  CaseCounts seen;
  for (std::uint64_t seed = first; seed <= (only == nullptr ? runs : first); ++seed) {
    IncrementalHistory(seed, seen).run();
    ASSERT_FALSE(HasFailure()) << "LIGNUM_SEED=" << seed;
  }
  if (only != nullptr) return;
  for (const auto& [what, times] : seen) fmt::print("{}: {}\n", what, times);
  EXPECT_EQ(seen.size(), 6U) << "the runs do not reach all cases";
}

}  // namespace
}  // namespace lignum::server::incremental_membership_random_test
