#pragma once

// Error and Result<T>, used by all layers.
//
// An operation that can fail returns Result<T>. A programming error fails a CHECK
// (raft/base/check.h). A failed write or sync of live data stops the process. Exceptions from
// Boost, LevelDB and protobuf are converted to Error in the file that calls the library.

#include <cstdint>
#include <expected>
#include <string>
#include <string_view>
#include <utility>

namespace lignum {

// Error codes. The numbers are part of the wire protocol: never reuse one. tests/tidy checks that
// each has an exit code in cli/output/exit_code.cc.
enum class Errc : std::uint8_t {
  kInvalidArgument = 1,    // the request is invalid; retrying cannot help
  kNotFound = 2,           // no such stream, shard, file or context
  kAlreadyExists = 3,      // a stream of that name exists with other settings
  kTooLarge = 4,           // a record, batch, message or name is over its limit
  kOffsetOutOfRange = 5,   // the offset is beyond the committed end of the shard
  kTrimmed = 6,            // the offset is below the first retained one: a gap
  kOffsetMismatch = 7,     // conditional append: the shard's next offset is not the expected one
  kOutOfSequence = 8,      // idempotent append: a sequence number is missing
  kUnknownProducer = 9,    // the shard has no state for this producer; it may have expired
  kProducerFenced = 10,    // a newer epoch of this producer exists
  kNotLeader = 11,         // another node leads the group, or no node does yet
  kUnavailable = 12,       // the service cannot be reached or is not ready
  kTimeout = 13,           // the deadline passed, and the operation certainly did not happen
  kOverloaded = 14,        // a bounded queue is full; back off and retry
  kNoSpace = 15,           // the disk is full: appends are refused, reads and trims work
  kCorrupt = 16,           // checksum mismatch; corrupt data is reported and never served
  kIo = 17,                // the operating system refused a read or an open
  kUnsupported = 18,       // a version, codec or feature this build does not have
  kShuttingDown = 19,      // the node is draining
  kUnknownOutcome = 20,    // the operation may or may not have happened
  kProtocol = 21,          // the peer broke the wire protocol
  kLocked = 22,            // another process owns the data directory
  kPermissionDenied = 23,  // the caller lacks the required permission
  kCancelled = 24,         // the caller cancelled the operation
  kSkew = 25,              // clock skew: a requested or stored time is too far in the future
  kInternal = 26,          // a bug; the message says where
  kHalted = 27,            // the group halted because of corruption and needs an operator
  kTooManyFiles = 28,      // the process reached its open file limit
  kOtherHistory = 29,      // the log was reset to an earlier state since the reader's last read
  kUnauthenticated = 30,   // credentials are missing or invalid
  kUnsupportedMedia = 31,  // HTTP only: the media type or the encoding of a body is not supported
  kConflict = 32,          // the object is in use: a consumer group has members, or a node runs
};
inline constexpr Errc kErrcLast = Errc::kConflict;

// Returns a stable lowercase name, such as "not-found", for logs, messages and docs.
[[nodiscard]] std::string_view errc_name(Errc code);

// A code and a short message that says what failed, where, and what to do next.
class [[nodiscard]] Error {
 public:
  // These are not inline, because every Result and every TRY would repeat the code of std::string.
  Error(Errc code, std::string message);
  Error(const Error& other);
  Error(Error&& other) noexcept;
  Error& operator=(const Error& other);
  Error& operator=(Error&& other) noexcept;
  ~Error();

  [[nodiscard]] Errc code() const { return code_; }
  [[nodiscard]] const std::string& message() const { return message_; }

  // True if the same request can succeed later.
  [[nodiscard]] bool may_retry() const;
  // True where the operation may have happened: an append must not be repeated without the
  // producer's sequence number.
  [[nodiscard]] bool outcome_unknown() const { return code_ == Errc::kUnknownOutcome; }

  // "not-found: stream 'app' does not exist".
  [[nodiscard]] std::string describe() const;

  friend bool operator==(const Error&, const Error&) = default;

 private:
  Errc code_;
  std::string message_;
};

template <class T>
using Result = std::expected<T, Error>;

// return fail(Errc::kNotFound, "...");
[[nodiscard]] std::unexpected<Error> fail(Errc code, std::string message);

}  // namespace lignum

// Returns the error of `expression` from the enclosing function, if it failed.
#define TRY(expression)                                              \
  do {                                                               \
    if (auto lignum_try_result = (expression); !lignum_try_result) { \
      return std::unexpected(std::move(lignum_try_result).error());  \
    }                                                                \
  } while (false)

// NOLINTBEGIN(bugprone-macro-parentheses): a declaration takes none.
// Declares `variable` with the value of `expression`, or returns its error.
#define TRY_ASSIGN(variable, expression)                          \
  auto variable##_result = (expression);                          \
  if (!variable##_result) {                                       \
    return std::unexpected(std::move(variable##_result).error()); \
  }                                                               \
  auto variable = std::move(*variable##_result)
// NOLINTEND(bugprone-macro-parentheses)

namespace lignum {

// True if a resource was exhausted: disk space, file descriptors or memory. No data is corrupt or
// lost, and the same call can succeed later.
[[nodiscard]] inline bool is_shortage(const Error& error) {
  return error.code() == Errc::kNoSpace || error.code() == Errc::kTooManyFiles ||
         error.code() == Errc::kOverloaded;
}

}  // namespace lignum
