#include "cli/output/exit_code.h"

#include <fmt/format.h>

#include <expected>

#include "raft/base/error.h"

namespace lignum::cli {

ExitCode exit_code(Errc code) {
  switch (code) {
    case Errc::kInvalidArgument:
    case Errc::kTooLarge:
      return ExitCode::kUsage;
    case Errc::kNotFound:
      return ExitCode::kNotFound;
    case Errc::kPermissionDenied:
    case Errc::kUnauthenticated:
      return ExitCode::kPermission;
    case Errc::kNotLeader:
    case Errc::kUnavailable:
    case Errc::kTimeout:
    case Errc::kOverloaded:
    case Errc::kNoSpace:
    case Errc::kShuttingDown:
    case Errc::kSkew:
      return ExitCode::kUnavailable;
    case Errc::kUnknownOutcome:
      return ExitCode::kUnknown;
    case Errc::kAlreadyExists:
    case Errc::kOffsetMismatch:
    case Errc::kOutOfSequence:
    case Errc::kUnknownProducer:
    case Errc::kProducerFenced:
    case Errc::kOffsetOutOfRange:
    case Errc::kTrimmed:
    case Errc::kOtherHistory:
    case Errc::kConflict:
      return ExitCode::kConflict;
    case Errc::kCorrupt:
    case Errc::kIo:
    case Errc::kLocked:
    case Errc::kHalted:
    case Errc::kTooManyFiles:
      return ExitCode::kLocal;
    case Errc::kCancelled:
      return ExitCode::kInterrupted;
    case Errc::kUnsupported:
    case Errc::kUnsupportedMedia:
    case Errc::kProtocol:
    case Errc::kInternal:
      return ExitCode::kFailed;
  }
  return ExitCode::kFailed;
}

std::unexpected<Error> explain(const Error& error, const Change& change) {
  if (error.outcome_unknown()) {
    return fail(error.code(), fmt::format("{} may or may not be {} ({}); {}", change.what,
                                          change.done, error.message(), change.advice));
  }
  if (!error.may_retry()) return std::unexpected(error);
  return fail(error.code(),
              fmt::format("{} is not {}: {}", change.what, change.done, error.message()));
}

}  // namespace lignum::cli
