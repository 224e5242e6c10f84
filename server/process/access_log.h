#pragma once

// The access log of a node. The audit log of the cluster is in server/audit.
//
// The request handlers of all protocols report their events to it.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/process/logging.h"

namespace lignum::server {

// Writes logins, refusals and changes to streams, nodes and users to the node's log:
//
//     access user=ada key_number=2 from=10.0.0.7:51234 client=logctl action="delete stream"
//            name=app outcome=refused detail="..."
//
// (on one line). Values are escaped and truncated, and no other part of a request is logged. Every
// change is logged, at every log level. Other lines that repeat for one host appear once a minute;
// a later line reports the repetitions as `count`. Beyond kAnonymousLinesMax such lines per minute
// for unauthenticated callers, or kUserLinesMax for the others, only their number is logged, so
// they cannot fill the disk. Thread-safe.
class AccessLog {
 public:
  static constexpr std::size_t kAnonymousLinesMax = 100;
  static constexpr std::size_t kUserLinesMax = 1000;

  struct Event {
    // "login", "create stream", "remove node". docs/operating/audit.md lists them all.
    std::string_view action;
    // The object of the action; may be empty.
    std::string_view name{};
    // The values that a change sets; may be empty. Logged only on success.
    std::string_view detail{};
    // The reason for the refusal or failure, which is logged as the detail; empty on success.
    std::string_view failure{};
    // True if the caller was denied access, as opposed to an action that failed.
    bool refused = false;
    // True if the action modifies the cluster; false for a login or a read.
    bool changes = true;
    // Marks a change that some clients make constantly, or that has definitely failed. Identical
    // lines then appear once a minute.
    bool frequent = false;
  };

  // The user who owns the key that a client logged in with, and the number of that key among the
  // user's keys. The number is 0 if the key is unknown.
  struct KeyOwner {
    std::string user;
    std::uint32_t key = 0;
    // True for a verified JWT or the user of a proxy, which have no key.
    bool external = false;
  };
  using FindKeyOwner = CopyableFunction<KeyOwner(const net::Login&)>;
  using Observer = CopyableFunction<void(const Caller&, const Event&)>;
  // `logging` must outlive it. `observer`, unless null, gets every event, regardless of the limits.
  AccessLog(Logging& logging, FindKeyOwner find_key_owner, Observer observer = nullptr)
      : logging_(logging),
        find_key_owner_(std::move(find_key_owner)),
        observer_(std::move(observer)) {}

  // Logs an event, subject to the limits above.
  void note(const Caller& caller, const Event& event) EXCLUDES(mutex_);
  // Logs that the caller was refused, if `error` says so; other errors are not logged.
  void note_refusal(const Caller& caller, std::string_view action, const Error& error)
      EXCLUDES(mutex_);
  // Warns that a request was served without a part of it, subject to the limits above. This is
  // neither a change nor a refusal, so the observer is not called.
  void note_ignored(const Caller& caller, std::string_view what, std::string_view name,
                    std::string_view advice) EXCLUDES(mutex_);
  // Like note(), at a given time.
  void note_at(MonotonicTime now, const Caller& caller, const Event& event) EXCLUDES(mutex_);

  // Counts a write that was refused for its content or a quota, without logging it. note() counts
  // those that lack a permission.
  void count_refused_write(const Caller& caller, std::string_view reason) EXCLUDES(mutex_);
  // Reports the refused writes and logins, each until there has been none for two minutes. `now`
  // is as in note_at(), and defaults to the present.
  [[nodiscard]] std::vector<NodeProblem> problems(std::optional<MonotonicTime> now = {})
      EXCLUDES(mutex_);

 private:
  // A run of refusals without a long pause.
  struct Refusals {
    std::uint64_t count = 0;
    MonotonicTime first{}, last{};
    std::string latest;
  };

  // `what` is static text: "write" or "login".
  void count_refusal(std::string_view what, MonotonicTime now, const Caller& caller,
                     std::string_view reason) EXCLUDES(mutex_);
  [[nodiscard]] KeyOwner owner_of(const Caller& caller) const;
  // Applies the limits to a line. `key` is the line without the port. Returns false
  // if it is only counted.
  [[nodiscard]] bool admit(MonotonicTime now, std::string key, std::size_t limit) EXCLUDES(mutex_);

  Logging& logging_;
  const FindKeyOwner find_key_owner_;
  const Observer observer_;
  Mutex mutex_;
  std::int64_t minute_ GUARDED_BY(mutex_) = -1;
  // Lines of this minute without the port, and how often each was repeated.
  std::map<std::string, std::uint64_t, std::less<>> lines_ GUARDED_BY(mutex_);
  // The number of these lines under each of the two limits.
  std::map<std::size_t, std::size_t> used_ GUARDED_BY(mutex_);
  std::uint64_t dropped_ GUARDED_BY(mutex_) = 0;
  std::map<std::string_view, Refusals> refusals_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
