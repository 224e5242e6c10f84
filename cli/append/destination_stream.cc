#include "cli/append/destination_stream.h"

#include <fmt/format.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <string>
#include <string_view>

#include "cli/append/append_options.h"
#include "cli/config/session.h"
#include "cli/input/input_file.h"
#include "cli/output/exit_code.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/sleep.h"
#include "storage/io/thread_name.h"

namespace lignum::cli {

namespace {

using Clock = std::chrono::steady_clock;

// Checks that --expect-offset can succeed on a new stream. Otherwise the stream is not created.
Result<void> check_new_shard(std::string_view stream, ShardNumber shard, std::uint64_t expected) {
  if (expected != 0) {
    return fail(
        Errc::kOffsetMismatch,
        fmt::format(
            "stream '{}' does not exist: its next offset would be 0, not {}; nothing was appended",
            stream, expected));
  }
  // The node chooses the default number of shards, so only shard 0 is certain to exist.
  if (shard != ShardNumber(0)) {
    return fail(Errc::kNotFound,
                fmt::format("stream '{0}' does not exist, and --create cannot give it a shard {1}; "
                            "create it with 'logctl streams add {0} --shards {2}' or more",
                            stream, shard.value(), std::uint64_t{shard.value()} + 1));
  }
  return {};
}

// Repeats open_stream() until a node replies or `give_up` is set.
Result<std::size_t> ask_for_stream(Session& session, const AppendOptions& options,
                                   const ShardName& name, const std::atomic<bool>& give_up) {
  bool told = false;
  for (;;) {
    auto shards = open_stream(session, options, name);
    const bool passing =
        !shards && (shards.error().may_retry() || shards.error().outcome_unknown());
    if (!passing || give_up.load()) {
      if (shards && told) session.terminal.status("a node replied; append continues");
      return shards;
    }
    if (!told) {
      session.terminal.status(
          fmt::format("append is waiting for a node: {}", shards.error().message()));
    }
    told = true;
    // A node that enforces a quota refuses at once.
    interruptible_sleep(std::chrono::milliseconds(100));
  }
}

}  // namespace

std::string writer_name() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return fmt::format("{:x}-{:x}", now.count(), ::getpid());
}

Result<std::size_t> open_stream(Session& session, const AppendOptions& options,
                                const ShardName& name) {
  const std::string& stream = name.stream;
  auto found = session.client.describe_stream(stream);
  if (found) return found->shards.size();
  if (found.error().code() != Errc::kNotFound) return std::unexpected(found.error());
  if (!options.create) {
    return fail(Errc::kNotFound, fmt::format("stream '{0}' does not exist; create it with 'logctl "
                                             "streams add {0}' or append with --create. If it "
                                             "was deleted, see 'logctl streams undo'",
                                             stream));
  }
  if (name.shard && options.expected_offset) {
    TRY(check_new_shard(stream, *name.shard, *options.expected_offset));
  }
  // A writer that expects offsets keeps state in the stream, not logs.
  const auto created =
      session.client.create_stream(stream, {.for_logs = !options.expected_offset.has_value()});
  if (created) return created->shards.size();
  return explain(created.error(), {.what = fmt::format("nothing was appended: stream '{}'", stream),
                                   .done = "created"});
}

Result<std::size_t> await_stream(Session& session, const AppendOptions& options,
                                 const ShardName& name, ReadAhead& ahead) {
  constexpr std::chrono::milliseconds kCheckInterval{100};
  const ReadCanceler answered;
  std::atomic<bool> give_up{false};
  auto asking = std::async(std::launch::async, [&] {
    set_thread_name("stream-lookup");
    auto shards = ask_for_stream(session, options, name, give_up);
    answered.ring();
    return shards;
  });
  ahead.read_until(answered);
  const auto until = ahead.ended() ? Clock::now() + deadline_of(options) : Clock::time_point::max();
  while (asking.wait_for(kCheckInterval) != std::future_status::ready) {
    if (session.interrupted.load() || Clock::now() >= until) give_up = true;
  }
  auto shards = asking.get();
  if (shards || !shards.error().may_retry()) return shards;
  return fail(shards.error().code(), "nothing was appended: " + shards.error().message());
}

}  // namespace lignum::cli
