#pragma once

// Selects how thoroughly the stress tests run (docs/internals/testing.md).

#include <cstdlib>
#include <string_view>

namespace lignum {

[[nodiscard]] inline bool full_stress() {
  const char* wanted = std::getenv("LIGNUM_STRESS");
  return wanted != nullptr && std::string_view(wanted) == "full";
}

// True in builds with AddressSanitizer or ThreadSanitizer, which run about ten times slower.
// Sanitizers need each code path only once, so tests that inject a fault at every call sample the
// calls instead.
#if defined(__has_feature)
inline constexpr bool kSanitized =
    __has_feature(address_sanitizer) || __has_feature(thread_sanitizer);
#else
inline constexpr bool kSanitized = false;
#endif

}  // namespace lignum
