#include "storage/text/eviction_policy.h"

#include <fmt/format.h>

#include <chrono>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "storage/text/units.h"

namespace lignum {

Result<std::chrono::milliseconds> parse_eviction_policy(std::string_view text) {
  constexpr std::string_view kAfter = "after:";
  if (text == "never") return kNeverEvict;
  if (text.starts_with(kAfter)) return parse_period(text.substr(kAfter.size()));
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not an eviction policy; write a minimum age, such as after:6h, "
                          "or never",
                          text));
}

std::string eviction_policy_text(std::chrono::milliseconds policy) {
  if (policy.count() < 0) return "never";
  return policy.count() == 0 ? "after:0s" : "after:" + exact_period(policy);
}

}  // namespace lignum
