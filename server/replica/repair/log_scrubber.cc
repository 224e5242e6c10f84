#include "server/replica/repair/log_scrubber.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/log/log.h"
#include "storage/log/log_position.h"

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
  deps_.env.run<Result<Index>>(
      Pool::kRead,
      [read = deps_.log.read_retained(at_, to, deps_.pace.chunk_bytes),
       from = at_]() mutable -> Result<Index> {
        TRY_ASSIGN(items, read());
        if (items.empty()) return from;
        const storage::RetainedItem& last = items.back();
        return last.skip_to ? last.skip_to->id.index : last.entry.header.index;
      },
      lifetime_.guard([this, now, to](const Result<Result<Index>>& reached) {
        busy_ = false;
        next_at_ = now + deps_.pace.chunk_interval;
        if (reached) on_read(*reached, to);
      }));
}

void LogScrubber::on_read(const Result<Index>& reached, Index to) {
  if (!reached) {
    const Errc why = reached.error().code();
    if (why == Errc::kCorrupt || (why == Errc::kIo && ++failed_ == kTriesMax)) {
      deps_.on_corruption(reached.error());
    }
    return;
  }
  failed_ = 0;
  // No progress means that no entry in the remaining range is retained.
  at_ = *reached > at_ ? *reached : to;
}

}  // namespace lignum::server
