#pragma once

// The names, defaults and syntax of the settings that hold for the whole cluster
// (docs/operating/configuration.md). The cluster metadata stores them as the text that the user
// gave. They are not settings of each node because they decide what is deleted, and a mistake on
// one node must not cost the records of all. All functions are pure.

#include <chrono>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/error.h"

namespace lignum {

struct ClusterSetting {
  std::string_view name;
  std::string_view default_value;
  std::string_view meaning;
  // Fails with kInvalidArgument if the text is not a valid value.
  Result<void> (*check)(std::string_view text);
};

// All settings, sorted by name.
[[nodiscard]] std::span<const ClusterSetting> cluster_settings();
// Fails with kInvalidArgument, listing the settings, if there is none of this name.
[[nodiscard]] Result<const ClusterSetting*> find_cluster_setting(std::string_view name);

// The functions below interpret a stored value. They return the default for an empty text, and for
// one that only a later version understands.

inline constexpr std::string_view kDiskDefaultSetting = "limits.disk_default";
// The disk limit of the nodes that have none of their own, in percent; nullopt for "off".
[[nodiscard]] std::optional<std::uint32_t> disk_default_of(std::string_view value);

inline constexpr std::string_view kDiskMinSetting = "limits.disk_min";
// The lowest limits.disk, in bytes, that the operator has confirmed; nullopt for "auto".
[[nodiscard]] std::optional<std::uint64_t> disk_min_of(std::string_view value);

inline constexpr std::string_view kUndoWindowSetting = "streams.undo_window";
// How long a deletion waits, during which it can be undone. 0: not at all.
[[nodiscard]] std::chrono::milliseconds undo_window_of(std::string_view value);

// Returns a stored value in a spelling that the setting accepts: "30min" for a window of "30m".
[[nodiscard]] std::string setting_text(std::string_view name, std::string_view value);

}  // namespace lignum
