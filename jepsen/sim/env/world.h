#pragma once

// The foundation of the deterministic simulator: virtual time, the event queue, the trace and the
// node clocks. The simulator (`jepsen sim`) runs a whole cluster with its clients and faults on one
// thread. A run is one such simulation, and a random seed determines all of it.

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"

namespace lignum::jepsen {

// The events of a simulated world, and its virtual time.
//
// Events run one at a time, ordered by (time, sequence). Events with the same time run in the order
// in which they were added, so the same calls give the same run. Nothing waits: each step moves the
// time to the next event. Owned by a World; one thread.
class EventQueue {
 public:
  using Action = MoveOnlyFunction<void()>;

  // Maximum number of queued events; exceeding it aborts the process. Reaching the limit indicates
  // a bug in which events multiply endlessly.
  static constexpr std::size_t kWaitingMax = std::size_t{1} << 22;

  // The current virtual time. It is zero at the start of the run.
  [[nodiscard]] MonotonicTime now() const { return now_; }
  // Runs `action` at `when`. If that has passed, runs it now, after all events that wait for this
  // moment.
  void at(MonotonicTime when, Action action);
  void after(Duration delay, Action action) { at(now_ + delay, std::move(action)); }

  // Runs the next event. Returns false if no event is left.
  bool step();
  // Returns when the next event is due, or nullopt if the queue is empty.
  [[nodiscard]] std::optional<MonotonicTime> next() const;
  // Events run so far.
  [[nodiscard]] std::uint64_t steps() const { return steps_; }

 private:
  // The heap has small values that are cheap to move; the actions stay in their slots.
  struct Due {
    MonotonicTime when;
    std::uint64_t sequence = 0;
    std::uint32_t slot = 0;
    friend bool operator>(const Due& a, const Due& b) {
      return a.when != b.when ? a.when > b.when : a.sequence > b.sequence;
    }
  };

  MonotonicTime now_;
  std::uint64_t sequence_ = 0;
  std::uint64_t steps_ = 0;
  std::vector<Due> heap_;
  std::vector<Action> slots_;
  std::vector<std::uint32_t> free_slots_;
};

// The kinds of events in a Trace.
enum class TraceKind : std::uint8_t {
  kBoot,     // a node opens its data directory
  kServing,  // a node starts to serve
  kCrash,    // power loss, kill or shutdown
  kPause,    // a node is paused or resumed
  kDisk,     // a disk job ran
  kPacket,   // bytes arrived at an end of a connection, or a message at a node
  kStream,   // a connection was opened or has ended
  kFault,    // a fault begins or ends
  kOutcome,  // a client's operation ended
  kCommit,   // a replica applied an entry
  kRole,     // a replica changed its role
  kReport,   // a message for a node's operator
  kPhase,    // the run enters its next phase
  kBuggify,  // a rare code path was forced (raft/base/buggify.h)
  kSend,     // a node sends a Raft message to another one
};

// The trace of a run: a hash of all its events, and optionally their text.
//
// Every event is recorded with a few numbers, which are mixed into the hash. Two runs with equal
// hashes had the same events in the same order at the same times, which proves that the simulation
// is deterministic. Text is created only if it is written somewhere.
class Trace {
 public:
  // `out` gets the text and must outlive the trace. If `out` is null, only the hash is computed.
  explicit Trace(std::FILE* out) : out_(out) {}

  // Something that happened in the run; unrelated to the scheduled actions of EventQueue. `who` is
  // the number of the node or client concerned. The meaning of `a` and `b` depends on `kind`.
  struct Event {
    TraceKind kind;
    MonotonicTime at;
    std::uint32_t who = 0;
    std::uint64_t a = 0;
    std::uint64_t b = 0;
  };
  // Records an event. `text` describes the event and is called only if the trace has an output.
  void note(const Event& event, const CopyableFunction<std::string()>& text);
  // Adds the event to the hash without writing any text.
  void note(const Event& event) { mix(event); }

  [[nodiscard]] std::uint64_t hash() const { return hash_; }
  // True if the trace is written as text.
  [[nodiscard]] bool read() const { return out_ != nullptr; }

 private:
  void mix(const Event& event);

  std::FILE* const out_;
  std::uint64_t hash_ = 0xCBF29CE484222325ULL;
};

// Returns a hash of `text` that is the same in every run, for use as `a` or `b` of a Trace::Event.
[[nodiscard]] std::uint64_t text_hash(std::string_view text);

// The result of a run. The numbers are exit codes of `jepsen sim` (jepsen/README.md). A crash of
// the simulator itself is detected by its parent process.
enum class Verdict : std::uint8_t {
  kClean = 0,
  kSafety = 3,    // a safety invariant was violated
  kLiveness = 4,  // all faults had ended, but the cluster did not recover in time
  kCrash = 5,     // a failed CHECK or a fatal signal
};

[[nodiscard]] std::string_view verdict_name(Verdict verdict);

// A violated invariant, which ends the run.
struct InvariantViolation {
  Verdict verdict = Verdict::kSafety;
  MonotonicTime at;
  std::string what;
};

// The state that all parts of a simulated run share: virtual time, random numbers, trace, and
// result.
//
// Owned by a Run; one thread. The parts (nodes, clients, network, faults) hold a reference and must
// not outlive it. Random numbers come from named generators derived from one seed (stream()), so
// drawing more from one generator does not change the others.
class World {
 public:
  // `trace_output` receives the trace as text. May be null.
  World(std::uint64_t seed, std::FILE* trace_output) : trace(trace_output), seed_(seed) {}

  EventQueue queue;
  Trace trace;
  // Number of injected faults of each kind.
  std::map<std::string_view, std::uint64_t> faults;
  // Maps the ID of every node that ever was a member to its host number in the SimNetwork.
  std::map<NodeId, std::uint32_t> hosts;

  [[nodiscard]] MonotonicTime now() const { return queue.now(); }
  // The time since the start of the world.
  [[nodiscard]] Duration elapsed() const { return now().time_since_epoch(); }
  [[nodiscard]] std::uint64_t seed() const { return seed_; }
  // Returns an independent random number generator. Equal names give equal sequences.
  [[nodiscard]] Random stream(std::string_view name) const { return Random(seed_, name); }

  // Runs events until `span` has passed, or until the first violation.
  void run_for(Duration span);

  // Ends the run with a violation. Only the first one is kept, because later ones may be its
  // consequences.
  void violate(Verdict verdict, std::string what);
  [[nodiscard]] const std::optional<InvariantViolation>& violation() const { return violation_; }

  // Adds an event at the current time to the trace (see Trace::Event).
  void note(TraceKind kind, std::uint32_t who, std::uint64_t a = 0, std::uint64_t b = 0) {
    trace.note({.kind = kind, .at = now(), .who = who, .a = a, .b = b});
  }
  // Like note(). `text` is a function that returns a description of the event.
  template <class Text>
  void trace_event(TraceKind kind, std::uint32_t who, std::uint64_t a, std::uint64_t b, Text text) {
    const Trace::Event event{.kind = kind, .at = now(), .who = who, .a = a, .b = b};
    if (trace.read()) {
      trace.note(event, text);
    } else {
      trace.note(event);
    }
  }

 private:
  const std::uint64_t seed_;
  std::optional<InvariantViolation> violation_;
};

// Returns a uniformly distributed value in [least, most]. Requires least <= most.
[[nodiscard]] std::int64_t draw_between(Random& random, std::int64_t least, std::int64_t most);
[[nodiscard]] Duration draw_between(Random& random, Duration least, Duration most);
// True `per_million` times out of a million.
[[nodiscard]] bool draw_chance(Random& random, std::uint32_t per_million);
// Picks one of the values at random.
template <std::size_t n, class T>
[[nodiscard]] T pick(Random& random, const std::array<T, n>& values) {
  return values.at(random.below(n));
}

// The wall clock and the monotonic clock of a simulated node. They can run fast or slow, and the
// wall clock can jump.
class SimClock {
 public:
  // The start of the wall clock: 2023-11-14.
  static constexpr WallTime kEpoch = wall_time(1'700'000'000'000'000);

  // Returns what both clocks show at `now`. Every `now` in this class is the world's true time.
  [[nodiscard]] server::Now read(MonotonicTime now) const {
    // The wall clock advances with the monotonic clock.
    const MonotonicTime reading = monotonic(now);
    return {.wall = kEpoch + wall_offset_ + reading.time_since_epoch(), .monotonic = reading};
  }
  // Returns the time until the monotonic clock shows `due`, at its current rate. Returns 0 if `due`
  // has passed.
  [[nodiscard]] Duration delay_until(MonotonicTime due, MonotonicTime now) const {
    const Duration left = due - monotonic(now);
    if (left <= Duration::zero()) return Duration::zero();
    return left * kMillion / (kMillion + drift_ppm_) + Duration(1);
  }
  // From now on the clocks run too fast by `ppm` parts per million; must be above -1,000,000.
  void set_drift(std::int64_t ppm, MonotonicTime now) {
    base_ = monotonic(now);
    since_ = now;
    drift_ppm_ = ppm;
  }
  void jump_wall(Duration by) { wall_offset_ += by; }
  // The machine restarts: the monotonic clock restarts at `start`, and the wall clock continues.
  void reboot(MonotonicTime start, MonotonicTime now) {
    wall_offset_ += monotonic(now) - start;
    base_ = start;
    since_ = now;
  }

 private:
  static constexpr std::int64_t kMillion = 1'000'000;
  [[nodiscard]] MonotonicTime monotonic(MonotonicTime now) const {
    const Duration passed = now - since_;
    return base_ + passed + passed * drift_ppm_ / kMillion;
  }

  MonotonicTime base_{kSecond};
  MonotonicTime since_;
  std::int64_t drift_ppm_ = 0;
  Duration wall_offset_{};
};

}  // namespace lignum::jepsen
