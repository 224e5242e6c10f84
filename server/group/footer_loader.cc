#include "server/group/footer_loader.h"

#include <cstddef>
#include <expected>
#include <string>
#include <utility>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

FooterLoader::Loaded FooterLoader::unless_stopped(Loaded done) const {
  return [this, alive = lifetime_.flag(),
          done = std::move(done)](Result<storage::FooterSet> loaded) mutable {
    if (*alive && !replica_.retired()) return done(std::move(loaded));
    done(fail(Errc::kShuttingDown, "the replica has stopped; retry"));
  };
}

void FooterLoader::load(storage::FooterSet footers, Loaded done, const std::string& account) const {
  env_.run<storage::FooterSet>(
      Pool::kRead,
      [footers = std::move(footers)]() mutable {
        footers.load();
        return std::move(footers);
      },
      unless_stopped(std::move(done)), account);
}

void FooterLoader::for_each(std::size_t count, Step step, WorkDone done,
                            const std::string& account) const {
  resume({.count = count, .step = std::move(step), .done = std::move(done), .account = account},
         {});
}

void FooterLoader::resume(Loop loop, storage::FooterSet footers) const {
  // Measuring one shard for a size limit can take a millisecond, and a group has up to thousands.
  constexpr Duration kSlice = 5 * kMillisecond;
  const MonotonicTime deadline = env_.now().monotonic + kSlice;
  while (loop.next < loop.count) {
    const storage::Lookup<void> done = loop.step(loop.next, footers);
    CHECK(done.has_value() != footers.incomplete());
    if (!done) break;
    footers.shrink();
    if (++loop.next == loop.count) break;
    if (env_.now().monotonic >= deadline || buggify(Buggify::kServerShortSlice)) break;
  }
  if (loop.next == loop.count) return loop.done({});
  const std::string account = loop.account;
  Loaded rest = [this, loop = std::move(loop)](Result<storage::FooterSet> loaded) mutable {
    if (!loaded) return loop.done(std::unexpected(loaded.error()));
    resume(std::move(loop), *std::move(loaded));
  };
  if (footers.incomplete()) return load(std::move(footers), std::move(rest), account);
  env_.post([then = unless_stopped(std::move(rest)), footers = std::move(footers)]() mutable {
    then(std::move(footers));
  });
}

}  // namespace lignum::server
