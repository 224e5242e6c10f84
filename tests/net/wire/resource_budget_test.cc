// Tests Budget and LoginSlots: the sharing rule, the order of waiting grants, and random use.

#include "net/wire/resource_budget.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <list>
#include <map>
#include <memory>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "net/wire/login_slots.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"

namespace lignum::net::resource_budget_test {
namespace {

class BudgetTest : public testing::Test {
 protected:
  static constexpr std::size_t kUnits = 800;

  // Appends `label` to `woken` when a waiting grant becomes ready.
  Grant acquire(const std::string& name, std::size_t units, int label = 0) {
    return pool.acquire({.name = name}, units, [this, label] { woken.push_back(label); }).value();
  }

  Budget pool{{.name = "test", .units = kUnits, .setting = "limits.test"}};
  std::vector<int> woken;
};

TEST_F(BudgetTest, GreedyAccountGetsHalfAndTheNextHalfOfTheRest) {
  std::vector<Grant> grants;
  for (const char* name : {"eve", "mallory"}) {
    while (auto grant = pool.try_acquire({.name = name}, 1)) grants.push_back(*std::move(grant));
  }
  const Budget::Usage usage = pool.usage(2);
  EXPECT_EQ(usage.largest.at(0).held, 400U);
  EXPECT_EQ(usage.largest.at(1).held, 200U);
  EXPECT_TRUE(acquire("ada", 100).ready());
}

TEST_F(BudgetTest, ReusedAccountSurvivesWhenAnotherBecomesIdle) {
  EXPECT_TRUE(acquire("eve", 1).ready());
  const Grant held = acquire("eve", 400);
  EXPECT_TRUE(acquire("ada", 1).ready());
  EXPECT_FALSE(pool.try_acquire({.name = "eve"}, 1).has_value());
  EXPECT_EQ(pool.usage(2).largest.size(), 1U);
}

TEST_F(BudgetTest, OnlyGrantOfAnAccountMayTakeAllButAnEighth) {
  Grant grant = acquire("eve", 600);
  EXPECT_EQ(grant.grow_up_to(kUnits), 100U);
  const auto refused = grant.grow(1);
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code(), Errc::kTooLarge);
  EXPECT_THAT(refused.error().message(), testing::HasSubstr("limits.test"));
  EXPECT_FALSE(pool.acquire({.name = "ada"}, 701, [] {}).has_value());
  EXPECT_EQ(pool.try_acquire({.name = "ada"}, 51).error().code(), Errc::kOverloaded);
}

TEST_F(BudgetTest, SmallGrantWaitsBehindItsOwnAccountOnly) {
  Grant first = acquire("eve", 300);
  const Grant large = acquire("eve", 300, 1);
  const Grant small = acquire("eve", 1, 2);
  EXPECT_FALSE(small.ready());
  EXPECT_TRUE(acquire("ada", 1).ready());
  first = Grant();
  EXPECT_THAT(woken, testing::ElementsAre(1, 2));
}

TEST_F(BudgetTest, AccountThatHoldsLeastIsServedFirst) {
  const Grant held = acquire("eve", 50);
  Grant blocker = acquire("mallory", 650);
  const Grant earlier = acquire("eve", 100, 1);
  const Grant later = acquire("ada", 100, 2);
  blocker = Grant();
  EXPECT_THAT(woken, testing::ElementsAre(2, 1));
}

TEST_F(BudgetTest, CancelledWaitLetsTheNextOneThrough) {
  const Grant held = acquire("eve", 300);
  Grant large = acquire("eve", 300, 1);
  const Grant small = acquire("eve", 1, 2);
  large = Grant();
  EXPECT_THAT(woken, testing::ElementsAre(2));
  EXPECT_EQ(pool.usage().held, 301U);
}

// Applies random operations, and compares the pool with the grants after each.
class RandomBudgetUse {
 public:
  explicit RandomBudgetUse(std::uint32_t seed) : random_(seed) {}

  void step() {
    const std::size_t units = random_() % (random_() % 8 == 0 ? 701 : 60);
    if (holders_.empty() || random_() % 5 < 2) return add(units);
    const auto holder = std::next(holders_.begin(), static_cast<int>(random_() % holders_.size()));
    Grant& grant = holder->grant;
    const auto choice = grant.ready() ? random_() % 4 : 0;
    if (choice < 2) holders_.erase(holder);
    if (choice == 2) static_cast<void>(grant.grow(units));
    if (choice == 3) grant.shrink(std::min(units, grant.units()));
  }

  void check() const {
    std::map<std::string, std::size_t> held;
    // The first waiting grant of each account.
    std::map<std::string, std::size_t> wanted;
    std::size_t total = 0;
    for (const Holder& holder : holders_) {
      ASSERT_EQ(*holder.wakes, holder.waited && holder.grant.ready() ? 1 : 0);
      if (holder.grant.ready()) {
        ASSERT_FALSE(wanted.contains(holder.name)) << "a grant has overtaken an earlier one";
        held[holder.name] += holder.grant.units();
        total += holder.grant.units();
      } else {
        wanted.try_emplace(holder.name, holder.grant.units());
      }
    }
    ASSERT_EQ(pool_.usage().held, total);
    ASSERT_LE(total, 800U);
    for (const auto& [name, units] : wanted) {
      ASSERT_GT(held[name] + 2 * units + total, 800U) << "a grant waits although it fits";
    }
  }

  // As holders release their grants, every waiting grant becomes ready.
  void drain() {
    while (!holders_.empty()) {
      const auto ready =
          std::ranges::find_if(holders_, [](auto& each) { return each.grant.ready(); });
      ASSERT_NE(ready, holders_.end()) << "deadlock";
      holders_.erase(ready);
    }
    EXPECT_EQ(pool_.usage().held, 0U);
  }

 private:
  struct Holder {
    std::string name;
    std::shared_ptr<int> wakes;
    bool waited = false;
    Grant grant;
  };

  void add(std::size_t units) {
    const std::string name = std::to_string(random_() % 4);
    const auto wakes = std::make_shared<int>(0);
    Grant grant = pool_.acquire({.name = name}, units, [wakes] { ++*wakes; }).value();
    holders_.push_back(
        {.name = name, .wakes = wakes, .waited = !grant.ready(), .grant = std::move(grant)});
  }

  std::mt19937 random_;
  Budget pool_{{.name = "test", .units = 800}};
  std::list<Holder> holders_;
};

TEST(BudgetRandomTest, KeepsItsInvariants) {
  for (std::uint32_t seed = 1; seed <= 100; ++seed) {
    SCOPED_TRACE(seed);
    RandomBudgetUse use(seed);
    for (int i = 0; i < 300; ++i) {
      use.step();
      ASSERT_NO_FATAL_FAILURE(use.check());
    }
    use.drain();
  }
}

TEST_F(BudgetTest, MeterUsesSpareUnitsAndTrimReturnsThem) {
  Grant grant = acquire("ada", 100);
  MemoryMeter meter(grant, {.used = 10});
  {
    MemoryCharge charge(meter);
    ASSERT_TRUE(charge.add(60));
    ASSERT_TRUE(meter.scratch(30));
    ASSERT_TRUE(meter.scratch(20));
    EXPECT_EQ(grant.units(), 100U);
    ASSERT_TRUE(charge.add(1));
    EXPECT_GT(grant.units(), 100U);
  }
  meter.trim();
  EXPECT_EQ(pool.usage().held, 10U);
}

TEST_F(BudgetTest, MeterRemembersItsFirstRefusal) {
  Grant grant = acquire("ada", 0);
  MemoryMeter meter(grant, {});
  {
    const Grant other = acquire("ada", 300);
    EXPECT_EQ(meter.add(200).error().code(), Errc::kOverloaded);
  }
  EXPECT_EQ(meter.add(kUnits).error().code(), Errc::kTooLarge);
  EXPECT_EQ(meter.used(), 0U);
  EXPECT_EQ(meter.check().error().code(), Errc::kOverloaded);
  EXPECT_EQ(meter.take_refusal(), 200U);
  EXPECT_TRUE(meter.check());
  meter.absorb(acquire("ada", 200));
  EXPECT_EQ(grant.units(), 200U);
  EXPECT_EQ(pool.usage().held, 200U);
}

TEST(LoginSlotsTest, OldestConnectionIsEvictedForSlotsAndForBytes) {
  const LoginSlots logins({.slots = 3, .bytes = 100});
  std::vector<int> evicted;
  std::list<LoginSlots::Slot> slots;
  for (int i = 1; i <= 5; ++i) {
    slots.push_back(logins.take(10, [&evicted, i] { evicted.push_back(i); }));
    if (i == 2) slots.pop_front();
  }
  EXPECT_THAT(evicted, testing::ElementsAre(2));
  slots.back().resize(85);
  EXPECT_THAT(evicted, testing::ElementsAre(2, 3));
  slots.clear();
  EXPECT_EQ(logins.usage().slots, 0U);
  EXPECT_EQ(logins.usage().bytes, 0U);
}

}  // namespace
}  // namespace lignum::net::resource_budget_test
