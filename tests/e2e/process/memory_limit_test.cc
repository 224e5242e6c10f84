// Tests an overloaded logd in a container of the smallest documented size. It must apply
// backpressure, lose nothing, and not be killed.
//
// The test needs to create a cgroup, which requires root, and is skipped otherwise.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <ostream>
#include <random>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"

namespace lignum::cluster::memory_limit_test {
namespace {

using testing::HasSubstr;

// A cgroup (v1 or v2) with a memory limit.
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
  // Returns a wrapper command that runs a program in the cgroup.
  [[nodiscard]] std::vector<std::string> command() const {
    return {"/bin/sh", "-c", fmt::format("echo $$ > {}/cgroup.procs; exec \"$@\"", path_.string()),
            "sh"};
  }

 private:
  std::filesystem::path path_;
};

constexpr std::size_t kRecords = 24;
constexpr std::size_t kProducers = 24;

// Returns lines of nearly 1 MB that compress poorly.
std::string large_lines() {
  std::mt19937_64 random(1);
  std::string text;
  for (std::size_t line = 0; line < kRecords; ++line) {
    for (int i = 0; i < 61'000; ++i) text += fmt::format("{:016x}", random());
    text += '\n';
  }
  return text;
}

TEST(Memory, SurvivesOverloadInSmallContainer) {
  if (!kMemoryMeasurable) GTEST_SKIP() << "sanitizers need more memory";
  const Container container(std::uint64_t{128} << 20);
  if (!container.made()) GTEST_SKIP() << "cannot create a cgroup";
  Node node({.data = {}, .flags = {"--limits-memory", "auto"}, .under = container.command()});
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_EQ(node.logctl({"streams", "create", "big", "--shards", "8"}).exit_code, 0);
  const std::string lines = large_lines();
  std::vector<RunResult> results(kProducers);
  {
    std::vector<std::jthread> producers;
    for (std::size_t i = 0; i < kProducers; ++i) {
      producers.emplace_back([&, i] {
        results[i] = node.logctl({"append", "big", "--batch-size", "7MiB", "-k",
                                  fmt::format("key{}", i), "--deadline", "50s"},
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
}  // namespace lignum::cluster::memory_limit_test
