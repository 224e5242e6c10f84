// Measures the cost of a logging call: logger_bench [HOST:PORT]. Run it manually against a logd
// from the same preset. It counts the CPU time of the calling thread, which other processes do not
// affect.

#include <fmt/format.h>
#include <time.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <ctime>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "net/client/logger/logger.h"

namespace lignum {
namespace {

constexpr int kCalls = 100'000;
constexpr int kRounds = 9;

double thread_nanoseconds() {
  std::timespec now{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
  return static_cast<double>(now.tv_sec) * 1e9 + static_cast<double>(now.tv_nsec);
}

template <class Call>
double nanoseconds_of(Call call) {
  const double start = thread_nanoseconds();
  for (int i = 0; i < kCalls; ++i) call(i);
  return (thread_nanoseconds() - start) / kCalls;
}

// Uses the median of several bursts, each into an empty buffer.
template <class Call>
void measure(std::string_view name, const Logger& log, Call call) {
  std::vector<double> rounds;
  for (int i = 0; i < kRounds; ++i) {
    rounds.push_back(nanoseconds_of(call));
    static_cast<void>(log.flush(std::chrono::seconds(10)));
  }
  std::ranges::sort(rounds);
  fmt::print("{:<36} {:7.1f} ns  (best {:.1f}, worst {:.1f})\n", name, rounds[kRounds / 2],
             rounds.front(), rounds.back());
}

void run(const std::string& endpoint) {
  const Logger log({.stream = "logger-bench",
                    .endpoints = {endpoint},
                    .buffer_bytes_max = std::size_t{64} << 20});
  log.info("first");
  if (!log.flush()) return;  // The logger reports the reason.
  // NOLINTBEGIN(modernize-use-designated-initializers): the logger takes {name, value} pairs.
  measure("debug, below the level", log, [&](int i) { log.debug("cache miss", {{"key", i}}); });
  measure("info", log, [&](int) { log.info("user logged in"); });
  measure("info with two fields", log,
          [&](int i) { log.info("user logged in", {{"user", "ada"}, {"attempt", i}}); });
  std::thread other([&] { static_cast<void>(nanoseconds_of([&](int) { log.info("other"); })); });
  measure("the same with a concurrent thread", log,
          [&](int i) { log.info("user logged in", {{"user", "ada"}, {"attempt", i}}); });
  // NOLINTEND(modernize-use-designated-initializers)
  other.join();
  fmt::print("dropped: {}\n", log.dropped());
}

}  // namespace
}  // namespace lignum

int main(int argc, char** argv) { lignum::run(argc > 1 ? argv[1] : "127.0.0.1:7400"); }
