#include "net/client/tail/tail_read_ahead.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>

#include "net/client/tail/tail_cursor.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

std::size_t memory_of(const wire::ReadReply& reply, const Payload& payload) {
  const auto batches = static_cast<std::size_t>(reply.batches_size());
  return sizeof(TailReadAhead::Read) + batches * sizeof(wire::BatchInfo) + payload.size();
}

}  // namespace

TailReadAhead::TailReadAhead(std::span<const TailPosition> splits, const Options& options)
    : options_(options) {
  for (const TailPosition& split : splits) add(split);
}

void TailReadAhead::add(const TailPosition& from) {
  if (from.offset >= options_.end || (options_.until && from.after >= options_.until)) return;
  reads_.try_emplace(from.offset, Read{.after = from.after});
}

std::optional<Offset> TailReadAhead::stop_for(Offset from) const {
  const auto next = reads_.upper_bound(from);
  return next == reads_.end() ? std::nullopt : std::optional(next->first);
}

std::optional<TailPosition> TailReadAhead::start_read(Offset fetched, std::uint64_t token,
                                                      MonotonicTime now) {
  if (in_flight_ >= window_ || bytes_ + (in_flight_ + 1) * reply_bytes_ > options_.bytes_max) {
    return std::nullopt;
  }
  const auto next = std::find_if(reads_.upper_bound(fetched), reads_.end(), [](const auto& each) {
    return !each.second.token && !each.second.reply;
  });
  if (next == reads_.end()) return std::nullopt;
  next->second.token = token;
  next->second.sent = now;
  ++in_flight_;
  return TailPosition{.offset = next->first, .after = next->second.after};
}

void TailReadAhead::adapt(const CallResult& result, Duration latency) {
  // A node replies after about 200 ms of work, unless single batches take longer.
  constexpr Duration kFast = kSecond;
  constexpr Duration kSlow = 2 * kSecond;
  if (result.error) {
    window_ = 0;
    return;
  }
  if (latency < kFast) window_ = std::min(window_ + 1, options_.window_max);
  if (latency > kSlow) window_ /= 2;
  reply_bytes_ = std::max(options_.reply_bytes, memory_of(result.response.read(), result.payload));
}

void TailReadAhead::on_reply(std::uint64_t token, const CallResult& result, MonotonicTime now) {
  const auto found = std::ranges::find_if(
      reads_, [token](const auto& each) { return each.second.token == token; });
  if (found == reads_.end()) return;
  auto& [from, read] = *found;
  read.token.reset();
  --in_flight_;
  const wire::ReadReply& reply = result.response.read();
  const Offset next(reply.next_offset());
  adapt(result, now - read.sent);
  if (result.error || next <= from) {
    // Without an error, the node lags behind the one that suggested the split.
    window_ = 0;
    return;
  }
  const std::size_t bytes = memory_of(reply, result.payload);
  if (bytes_ + bytes > options_.bytes_max) return;
  bytes_ += bytes;
  read.reply = reply;
  read.payload = result.payload;
  if (next >= stop_for(from).value_or(options_.end)) return;
  add({.offset = next,
       .after = reply.has_next_after_us() ? std::optional(wall_time(reply.next_after_us()))
                                          : std::nullopt});
}

std::optional<TailReadAhead::Read> TailReadAhead::take(const TailPosition& fetched) {
  while (!reads_.empty() && reads_.begin()->first <= fetched.offset) {
    auto first = reads_.extract(reads_.begin());
    Read& read = first.mapped();
    if (read.token) --in_flight_;
    if (read.reply) bytes_ -= memory_of(*read.reply, read.payload);
    // With another time, it may continue a log that has been rolled back.
    const bool continues = first.key() == fetched.offset && read.after == fetched.after;
    if (continues && (read.token || read.reply)) return std::move(read);
  }
  return std::nullopt;
}

}  // namespace lignum::net
