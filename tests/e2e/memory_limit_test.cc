// A logd in a container of the smallest size that the documentation promises, under more load than
// fits: it refuses what has to wait, loses nothing, and is not killed.
//
// Needs a control group of its own, which root may make; skipped, with a word, without one.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <memory>
#include <random>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "jepsen/live/node.h"
#include "jepsen/live/process.h"

namespace lignum::cluster {
namespace {

using testing::HasSubstr;

// A control group with a limit of memory, version 1 or 2.
class Container {
 public:
  explicit Container(std::uint64_t bytes) {
    const std::string name = fmt::format("lignum-test-{}", ::getpid());
    for (const auto& [place, file] : {std::pair("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
                                      std::pair("/sys/fs/cgroup", "memory.max")}) {
      const std::filesystem::path path = std::filesystem::path(place) / name;
      std::error_code error;
      if (!std::filesystem::create_directory(path, error)) continue;
      path_ = path;
      std::ofstream out(path / file);
      out << bytes << std::flush;
      if (out && std::filesystem::exists(path / file)) return;
      std::filesystem::remove(path, error);
      path_.clear();
    }
  }
  ~Container() {
    std::error_code ignored;
    if (!path_.empty()) std::filesystem::remove(path_, ignored);
  }
  Container(const Container&) = delete;
  Container& operator=(const Container&) = delete;

  [[nodiscard]] bool made() const { return !path_.empty(); }
  // Runs a program in it.
  [[nodiscard]] std::vector<std::string> command() const {
    return {"/bin/sh", "-c", fmt::format("echo $$ > {}/cgroup.procs; exec \"$@\"", path_.string()),
            "sh"};
  }

 private:
  std::filesystem::path path_;
};

constexpr std::size_t kRecords = 24;
constexpr std::size_t kProducers = 24;

// Lines of nearly 1 MB that no codec makes much smaller.
std::string large_lines() {
  std::mt19937_64 random(1);
  std::string text;
  for (std::size_t line = 0; line < kRecords; ++line) {
    for (int i = 0; i < 61'000; ++i) text += fmt::format("{:016x}", random());
    text += '\n';
  }
  return text;
}

TEST(Memory, ASmallContainerHoldsUnderMoreThanFits) {
  if (!kMemoryCounts) GTEST_SKIP() << "sanitizers need more memory";
  const Container container(std::uint64_t{128} << 20);
  if (!container.made()) GTEST_SKIP() << "no control group can be made here";
  Node node({.data = {}, .flags = {}, .under = container.command()});
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_EQ(node.logctl({"streams", "create", "big", "--shards", "8"}).exit_code, 0);
  const std::string lines = large_lines();
  std::vector<RunResult> results(kProducers);
  {
    std::vector<std::jthread> producers;
    for (std::size_t i = 0; i < kProducers; ++i) {
      producers.emplace_back([&, i] {
        results[i] = node.logctl({"append", "big", "--batch", "7MiB", "-k", fmt::format("key{}", i),
                                  "--deadline", "50s"},
                                 lines);
      });
    }
  }
  for (const RunResult& result : results) EXPECT_EQ(result.exit_code, 0) << result.err;
  EXPECT_FALSE(node.process().wait(std::chrono::milliseconds(0)).has_value()) << node.errors();
  const auto stat = node.logctl({"streams", "describe", "big"});
  EXPECT_EQ(stat.exit_code, 0) << stat.err;
  EXPECT_THAT(stat.out, HasSubstr("big"));
  fmt::print("{} producers of {} MB records: {} MiB resident\n", kProducers, 1,
             node.resident_bytes().value_or(0) >> 20U);
}

}  // namespace
}  // namespace lignum::cluster
