#pragma once

// Loads footers on Pool::kRead for the lookups that a group makes in its log.

#include <cstddef>
#include <string>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/base/env.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

// Only the read leaves the reactor. The caller then starts over with the current state, so no
// decision combines a lookup with a shard that has changed since.
//
// Used on the group's reactor. The completions run exactly once. They receive kOverloaded if the
// pool is full, and kShuttingDown if the replica was retired or the loader destroyed, so after an
// error they must not assume that the loader's owner still exists. A lookup for a client must name
// its `account`, or it would delay the reads of replication and retention.
class FooterLoader {
 public:
  using Loaded = MoveOnlyFunction<void(Result<storage::FooterSet>)>;
  // A step that fails must have no effect, because it is then repeated.
  using Step =
      MoveOnlyFunction<storage::Lookup<void>(std::size_t index, storage::FooterSet& footers)>;

  FooterLoader(const Replica& replica, Env& env) : replica_(replica), env_(env) {}

  // Passes the set, which must be incomplete, to `done` once it has its missing footer.
  void load(storage::FooterSet footers, Loaded done, const std::string& account = {}) const;
  // Like load(), for a request: calls `again(reply, footers)`, or replies with the error.
  template <class T, class Again>
  void retry(storage::FooterSet footers, Reply<T> reply, Again again,
             const std::string& account = {}) const {
    load(
        std::move(footers),
        [reply = std::move(reply),
         again = std::move(again)](Result<storage::FooterSet> loaded) mutable {
          if (!loaded) return reply(refuse(loaded.error()));
          again(std::move(reply), *std::move(loaded));
        },
        account);
  }
  // Runs `step` for each index below `count` in order, and then `done`. Other tasks of the reactor
  // run in between while a footer is loaded, and after every few milliseconds of steps. After an
  // error, the remaining steps are skipped.
  void for_each(std::size_t count, Step step, WorkDone done, const std::string& account = {}) const;

 private:
  struct Loop {
    std::size_t next = 0;
    std::size_t count = 0;
    Step step;
    WorkDone done;
    std::string account;
  };
  void resume(Loop loop, storage::FooterSet footers) const;
  // Returns a callback that passes its argument to `done`, or else kShuttingDown.
  [[nodiscard]] Loaded unless_stopped(Loaded done) const;

  const Replica& replica_;
  Env& env_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
