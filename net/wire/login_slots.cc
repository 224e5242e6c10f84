#include "net/wire/login_slots.h"

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::net {

struct LoginSlots::State {
  struct Entry {
    std::size_t bytes = 0;
    Evict evict;
  };

  explicit State(Options limits) : options(limits) {}

  const Options options;
  Mutex mutex;
  // By slot number, so the oldest is first.
  std::map<std::uint64_t, Entry> entries GUARDED_BY(mutex);
  std::size_t bytes GUARDED_BY(mutex) = 0;
  std::uint64_t last_number GUARDED_BY(mutex) = 0;
  std::uint64_t evictions GUARDED_BY(mutex) = 0;
};

LoginSlots::LoginSlots() : LoginSlots(Options()) {}

LoginSlots::LoginSlots(Options options) : state_(std::make_shared<State>(options)) {}

LoginSlots::Slot LoginSlots::take(std::size_t bytes, Evict evict) const {
  State& state = *state_;
  std::uint64_t number = 0;
  {
    const MutexLock lock(state.mutex);
    number = ++state.last_number;
    state.entries.emplace(number, State::Entry{.evict = std::move(evict)});
  }
  Slot slot(state_, number);
  slot.resize(bytes);
  return slot;
}

const LoginSlots::Options& LoginSlots::options() const { return state_->options; }

LoginSlots::Usage LoginSlots::usage() const {
  State& state = *state_;
  const MutexLock lock(state.mutex);
  return {.slots = state.entries.size(), .bytes = state.bytes, .evictions = state.evictions};
}

LoginSlots::Slot::Slot(std::shared_ptr<State> state, std::uint64_t number)
    : state_(std::move(state)), number_(number) {}

LoginSlots::Slot& LoginSlots::Slot::operator=(Slot&& other) noexcept {
  Slot previous(std::move(other));
  std::swap(state_, previous.state_);
  std::swap(number_, previous.number_);
  return *this;
}

LoginSlots::Slot::~Slot() {
  if (!state_) return;
  State& state = *state_;
  // Destroyed without the lock.
  decltype(state.entries)::node_type entry;
  const MutexLock lock(state.mutex);
  entry = state.entries.extract(number_);
  if (entry) state.bytes -= entry.mapped().bytes;
}

void LoginSlots::Slot::resize(std::size_t bytes) {
  State& state = *state_;
  std::vector<Evict> evicted;
  {
    const MutexLock lock(state.mutex);
    const auto own = state.entries.find(number_);
    if (own == state.entries.end()) return;
    state.bytes = state.bytes - std::exchange(own->second.bytes, bytes) + bytes;
    while (state.entries.size() > state.options.slots || state.bytes > state.options.bytes) {
      auto oldest = state.entries.extract(state.entries.begin());
      state.bytes -= oldest.mapped().bytes;
      ++state.evictions;
      evicted.push_back(std::move(oldest.mapped().evict));
    }
  }
  for (Evict& evict : evicted) evict();
}

}  // namespace lignum::net
