#include "server/group/footer_loader.h"

#include <cstddef>
#include <expected>
#include <string>
#include <utility>

#include "raft/base/error.h"
#include "server/base/env.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

void FooterLoader::load(storage::FooterSet footers, Loaded done, const std::string& account) const {
  env_.run<storage::FooterSet>(
      Pool::kRead,
      [footers = std::move(footers)]() mutable {
        footers.load();
        return std::move(footers);
      },
      [this, alive = lifetime_.flag(),
       done = std::move(done)](Result<storage::FooterSet> loaded) mutable {
        if (*alive && !replica_.retired()) return done(std::move(loaded));
        done(fail(Errc::kShuttingDown, "the replica has stopped; retry"));
      },
      account);
}

void FooterLoader::for_each(std::size_t count, Step step, WorkDone done,
                            const std::string& account) const {
  resume({.count = count, .step = std::move(step), .done = std::move(done), .account = account},
         {});
}

void FooterLoader::resume(Loop loop, storage::FooterSet footers) const {
  for (; loop.next < loop.count; ++loop.next) {
    loop.step(loop.next, footers);
    if (footers.incomplete()) break;
    footers.shrink();
  }
  if (loop.next == loop.count) return loop.done({});
  const std::string account = loop.account;
  load(
      std::move(footers),
      [this, loop = std::move(loop)](Result<storage::FooterSet> loaded) mutable {
        if (!loaded) return loop.done(std::unexpected(loaded.error()));
        resume(std::move(loop), *std::move(loaded));
      },
      account);
}

}  // namespace lignum::server
