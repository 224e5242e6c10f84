#pragma once

// A call is one request of the client to the cluster, including its retries. This file defines
// calls and their results, which ClientCore executes, the functions that classify a failed call,
// and the backoff between attempts.

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// The result of a call. There are three cases. Success: `error` is empty and the response has a
// body. Failure reported by the server: `error` is set and response.failure() is present. No reply:
// `error` is set and there is no failure.
struct CallResult {
  std::optional<Error> error;
  // There was no reply, but the request had been sent, so the server may have processed it or may
  // still do so.
  bool maybe_processed = false;
  wire::Response response;
  // The bytes that follow the protobuf response, such as record batches.
  Payload payload;
};

using CallHandler = CopyableFunction<void(CallResult)>;

// What to do with a call after a temporary failure (Error::may_retry() or a lost connection).
enum class Retry : std::uint8_t {
  kNever,          // the caller handles the failure
  kIdempotent,     // repeat until the deadline; repeating the request is harmless
  kUnlessStarted,  // repeat only if the request was certainly not processed, else kUnknownOutcome
};

struct Call {
  // Id and deadline are set when the request is sent.
  wire::Request request;
  Payload payload;
  // Send to the leader of the Raft group that stores this shard, if it is known. Empty: to any
  // node.
  std::optional<ShardKey> shard;
  // Send to this host:port, and to no other node. Only with Retry::kNever.
  std::string address;
  MonotonicTime deadline = MonotonicTime::max();
  Retry retry = Retry::kIdempotent;
  // Receives the result when the call ends.
  CallHandler done;
  // Receives the error of each attempt that is retried. Runs on the same thread as `done`; may be
  // null.
  CopyableFunction<void(const Error&)> on_retry{};
  // Cancellation flag for a search; may be null. Within ClientCore::kCancelPollEvery of being set,
  // a cancel request is sent to the node and the call ends with kCancelled.
  std::shared_ptr<const std::atomic<bool>> cancelled{};
};

// Returns the error of an operation whose deadline has passed. `text` says so, and `cause` is the
// error of the last attempt, if one failed. The code is kTimeout, or kNoSpace if that was the
// cause.
[[nodiscard]] Error deadline_error(std::string text, const std::optional<Error>& cause);

// Returns the error of a response, or nothing if it has a body.
[[nodiscard]] std::optional<Error> failure_of(const wire::Response& response);

// Returns host:port of the leader, if a failure names it.
[[nodiscard]] std::optional<std::string> leader_hint_of(const wire::Response& response);

// Returns the retry delay requested by the server, or 0 if there is none.
[[nodiscard]] Duration retry_after_of(const wire::Response& response);

// True if the node rejects this client's connections, or the client must not connect to the node. A
// retry would fail the same way.
[[nodiscard]] bool is_refusal(const Error& error);

// True if the request may have been carried out in spite of this reply
// (docs/internals/wire_protocol.md).
[[nodiscard]] bool may_have_been_applied(const Error& error);

// Changes the error to kUnknownOutcome if the call is a mutation that may have been applied.
void mark_outcome_unknown(const Call& call, CallResult& result);

// Exponential backoff with jitter. The delay doubles from `first` to `most`, and each value is
// drawn from the upper half of its range so that clients that failed together do not retry
// together.
//
// Deterministic for a given seed; uses no clock.
class Backoff {
 public:
  struct Options {
    Duration first = 10 * kMillisecond;
    Duration most = kSecond;
  };
  Backoff(Options options, std::uint64_t seed)
      : options_(options), next_(options.first), random_(seed) {}

  // Returns the delay before the next attempt, at least half of `first`.
  [[nodiscard]] Duration next();
  // Restores the initial delay. Call after a success.
  void reset() { next_ = options_.first; }

 private:
  Options options_;
  Duration next_;
  std::uint64_t random_;
};

}  // namespace lignum::net
