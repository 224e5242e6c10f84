#pragma once

// The outcome of one step of a backup. An error code alone cannot say how the backup continues: a
// missing object, for example, is copied again in one step, and voids the attempt in another.

#include <cstdint>
#include <expected>
#include <utility>

#include "raft/base/error.h"

namespace lignum::net {

struct StepFailure {
  enum class Effect : std::uint8_t {
    // The store has failed, or the backup was interrupted.
    kFatal,
    // Something that this attempt relies on has changed. The next one resumes its work.
    kRestart,
    // The group cannot be read. The backup continues with the other groups, and is incomplete.
    kSkipGroup,
  };

  // Implicit, so that TRY() makes every error fatal that no step has classified.
  // NOLINTNEXTLINE(google-explicit-constructor)
  StepFailure(Error cause, Effect result = Effect::kFatal)
      : error(std::move(cause)), effect(result) {}

  Error error;
  Effect effect;
};

template <class T>
using BackupStep = std::expected<T, StepFailure>;

[[nodiscard]] inline std::unexpected<StepFailure> restart_backup(Error cause) {
  return std::unexpected(StepFailure(std::move(cause), StepFailure::Effect::kRestart));
}

// For requests about something that the backup has decided to use, such as an object that a
// concurrent expiry may have deleted. That includes writes, because they read their object back.
template <class T>
[[nodiscard]] BackupStep<T> restart_if_missing(Result<T> result) {
  if (!result && result.error().code() == Errc::kNotFound) return restart_backup(result.error());
  return result;
}

}  // namespace lignum::net
