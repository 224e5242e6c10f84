// The entry point that libFuzzer calls. It runs the only target of the program.

#include <cstddef>
#include <cstdint>
#include <span>

#include "tests/fuzz/fuzz.h"

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer's.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static const lignum::fuzz::Target kTarget = lignum::fuzz::targets().begin()->second;
  kTarget(std::as_bytes(std::span(data, size)));
  return 0;
}
