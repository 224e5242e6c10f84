#include "server/replica/repair/log_scrubber.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/log/log.h"

namespace lignum::server {

LogScrubber::LogScrubber(Deps deps) : deps_(std::move(deps)) {}

void LogScrubber::tick(MonotonicTime now) {
  if (busy_ || now < next_at_) return;
  const Index to = deps_.log.durable();
  if (at_ >= to) {
    at_ = Index();
    ++passes_;
    next_at_ = std::max(pass_began_ + deps_.pace.pass_interval, now + deps_.pace.chunk_interval);
    return;
  }
  if (at_ == Index()) pass_began_ = now;
  busy_ = true;
  deps_.env.run<Result<storage::Scrubbed>>(
      Pool::kRead, deps_.log.scrub(at_, to, deps_.pace.chunk_bytes),
      lifetime_.guard([this, now, to](const Result<Result<storage::Scrubbed>>& outcome) {
        busy_ = false;
        const std::uint64_t bytes = outcome && *outcome ? (*outcome)->bytes : 0;
        const auto chunks = std::max<std::uint64_t>(1, bytes / deps_.pace.chunk_bytes);
        next_at_ = now + static_cast<std::int64_t>(chunks) * deps_.pace.chunk_interval;
        if (outcome) on_read(*outcome, to);
      }));
}

void LogScrubber::on_read(const Result<storage::Scrubbed>& reached, Index to) {
  if (!reached) {
    const Errc error_code = reached.error().code();
    if (error_code == Errc::kCorrupt || (error_code == Errc::kIo && ++failed_ == kTriesMax)) {
      deps_.on_corruption(reached.error());
    }
    return;
  }
  failed_ = 0;
  // No progress means that no entry in the remaining range is retained.
  at_ = reached->last > at_ ? reached->last : to;
}

}  // namespace lignum::server
