#pragma once

// Checks that the operations of a shard fit both the order of its log and the times at which
// clients invoked them and received replies. This is the core of the linearizability check
// (linearizability_checker.h); it is complete and runs in linear time. The "end" of a log is its
// next offset, and a conditional append succeeds only if the end is the offset that it expects.
//
// The final log gives the order of the appends; only the moment at which each took effect is
// unknown. Let t(k) be the moment from which the log ended at k. Then
//
//   an append from k to k'       needs   invoked <= t(k') <= returned     (unknown: no deadline)
//   a read that saw the end k    needs   t(k) <= returned, invoked <= t(k')  with k' the next end
//   a read of records below k    needs   t(k) <= returned
//   a conditional append refused, because the end was not k,
//                                needs   invoked <= t(k)  or  t(k') <= returned
//
// and t(0) <= t(1) <= ... . Each line except the last one is a bound on a single t. So it is best
// to choose the earliest possible moment each time: a linearization exists if and only if no
// deadline is before that moment. The last line connects two neighbours by an "or", so the sweep
// keeps all possible values of t(k), which always form one interval: a t(k) before the call of the
// refused append allows every t(k') up to its reply, a later t(k) allows every t(k') from that call
// on, and the two ranges overlap. So there is no search. Equal times count as concurrent.
//
// Pure functions; used by one thread.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <vector>

#include "jepsen/check/final_log.h"
#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"

namespace lignum::jepsen {

// The bounds on t that follow from what readers saw. Both vectors are indexed by the end k. The
// caller fills them before the sweep.
struct OrderBounds {
  explicit OrderBounds(std::size_t log_size)
      : not_before_next(log_size + 1, kAlways), not_after(log_size + 1, kNever) {}

  // The latest invocation of a read that saw the end k. The log cannot have grown beyond k before
  // that moment.
  std::vector<Moment> not_before_next;
  // The earliest reply that contained records below k or reported the end k. t(k) cannot be later
  // than that moment.
  std::vector<Moment> not_after;
};

// Refused conditional appends, as indexes into history.appends().
using Refusals = std::vector<std::uint32_t>;

// Adds the first violation to `found`: kOrder, or kConditional if only the refused appends do not
// fit. `refusals` are those with kMismatch whose expected offset was not the shard's next one.
void sweep_order(const ShardHistory& history, const FinalLog& log, const OrderBounds& bounds,
                 const Refusals& refusals, Violations& found);

}  // namespace lignum::jepsen
