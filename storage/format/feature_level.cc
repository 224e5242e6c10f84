#include "storage/format/feature_level.h"

#include <fmt/format.h>

#include <array>
#include <string>
#include <string_view>

#include "raft/base/check.h"
#include "raft/base/error.h"

namespace lignum {

std::string_view first_version_with(FeatureLevel level) {
  static constexpr auto kVersions =
      std::to_array<std::string_view>({"1.0.0", "1.1.0", "next (test)"});
  static_assert(kVersions.size() == kTestFeatureLevel.value());
  CHECK(level >= kFirstFeatureLevel && level <= kTestFeatureLevel);
  return kVersions.at(level.value() - 1);
}

Error feature_level_error(std::string_view subject, FeatureLevel level, std::string_view version,
                          FeatureLevel supported) {
  const std::string needed =
      version.empty() ? "a newer version of Lignum" : fmt::format("Lignum {} or later", version);
  return {Errc::kUnsupported,
          fmt::format("{} has feature level {}, but this version supports only up to {}; "
                      "install {}",
                      subject, level.value(), supported.value(), needed)};
}

}  // namespace lignum
