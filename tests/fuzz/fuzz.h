#pragma once

// Declarations shared by all fuzz targets.
//
// A target is one file, `<thing>_fuzz.cc`, that uses FUZZ_TARGET. With LIGNUM_FUZZ, each becomes
// the libFuzzer program fuzz_<thing>. Otherwise they all become the program replay_corpus. In both
// cases, ctest runs the committed corpus in tests/fuzz/corpus/<thing>/, which keeps every input
// that has ever caused a failure.

#include <concepts>
#include <cstddef>
#include <cstring>
#include <map>
#include <string_view>

#include "raft/base/payload.h"

namespace lignum::fuzz {

// Must return for every input. Properties are asserted with CHECK.
using Target = void (*)(Bytes input);

// Returns the targets of this program by name.
inline std::map<std::string_view, Target>& targets() {
  static std::map<std::string_view, Target> registered;
  return registered;
}

// Begins the definition of a target, whose parameter is called `input`.
// NOLINTBEGIN(bugprone-macro-parentheses): a declaration takes none.
#define FUZZ_TARGET(thing, input)                                                       \
  static void fuzz_one(Bytes input);                                                    \
  [[maybe_unused]] const bool kRegistered = targets().emplace(#thing, fuzz_one).second; \
  static void fuzz_one(Bytes input)
// NOLINTEND(bugprone-macro-parentheses)

// Splits an input into values. Reads past the end return zero or empty values, so every input is
// valid.
class Input {
 public:
  explicit Input(Bytes bytes) : bytes_(bytes) {}

  template <std::integral T>
  T take() {
    T value{};
    const Bytes taken = take_bytes(sizeof(T));
    if (!taken.empty()) std::memcpy(&value, taken.data(), taken.size());
    return value;
  }
  // Returns fewer bytes at the end of the input.
  Bytes take_bytes(std::size_t count) {
    const Bytes taken = bytes_.first(count < bytes_.size() ? count : bytes_.size());
    bytes_ = bytes_.subspan(taken.size());
    return taken;
  }
  [[nodiscard]] Bytes rest() const { return bytes_; }
  [[nodiscard]] bool empty() const { return bytes_.empty(); }

 private:
  Bytes bytes_;
};

[[nodiscard]] inline std::string_view text_of(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

}  // namespace lignum::fuzz
