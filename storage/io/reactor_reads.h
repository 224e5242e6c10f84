#pragma once

// The rule that a serving reactor reads no file, and its exceptions. A read can take seconds on a
// busy disk, during which no group of that reactor sends a heartbeat. The simulator enforces the
// rule.

#include <cstdint>
#include <utility>

namespace lignum::storage {

// The reads that still block a reactor. This list may only shrink: run new reads on Pool::kRead.
enum class ReactorRead : std::uint8_t {
  // A follower whose log conflicts with a new leader's reads the last entry that it keeps.
  kTruncation,
  // A replica applies committed entries that are not in memory, as it does after opening its log.
  kReplay,
};

// Sets whether this thread may read files, until it is destroyed. Scopes nest.
class ReadScope {
 public:
  [[nodiscard]] static ReadScope exception(ReactorRead /*which*/) { return ReadScope(true); }
  // For the simulator, whose one thread also plays the pools and the checkers.
  [[nodiscard]] static ReadScope simulate(bool serving_reactor) {
    return ReadScope(!serving_reactor);
  }
  [[nodiscard]] static bool allows_reads() { return allowed(); }

  ~ReadScope() { allowed() = before_; }
  ReadScope(const ReadScope&) = delete;
  ReadScope& operator=(const ReadScope&) = delete;

 private:
  explicit ReadScope(bool allow) : before_(std::exchange(allowed(), allow)) {}
  static bool& allowed() {
    thread_local bool value = true;
    return value;
  }

  const bool before_;
};

}  // namespace lignum::storage
