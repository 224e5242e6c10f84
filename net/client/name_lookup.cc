#include "net/client/name_lookup.h"

#include <algorithm>
#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/error.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/system/error_code.hpp>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "storage/io/thread_name.h"

namespace lignum::net {

namespace {

using NameResolver = boost::asio::ip::tcp::resolver;

struct ResolvedName {
  boost::system::error_code error;
  NameResolver::results_type addresses{};
};
using PendingName = std::shared_future<ResolvedName>;

ResolvedName resolve_blocking(const std::string& host, const std::string& port,
                              NameResolver::flags flags) {
  boost::asio::io_context own;
  ResolvedName found;
  found.addresses = NameResolver(own).resolve(host, port, flags, found.error);
  return found;
}

bool is_resolved(const PendingName& name) {
  return name.wait_for(Duration::zero()) == std::future_status::ready;
}

// Callers that retry join the running lookup, so that a silent DNS server does not pile up threads.
class NameLookups {
 public:
  // Throws std::system_error if there is no thread to spare.
  PendingName join(const std::string& host, const std::string& port) {
    const MutexLock lock(mutex_);
    std::erase_if(running_, [](const auto& each) { return is_resolved(each.second); });
    if (running_.contains({host, port})) return running_.at({host, port});
    std::packaged_task<ResolvedName()> task([host, port] {
      set_thread_name("lignum-resolver");
      return resolve_blocking(host, port, {});
    });
    const PendingName name = task.get_future();
    std::thread(std::move(task)).detach();
    return running_[{host, port}] = name;
  }

 private:
  Mutex mutex_;
  std::map<std::pair<std::string, std::string>, PendingName> running_ GUARDED_BY(mutex_);
};

// The lookup's thread does not post the result, because it may outlive the caller's context.
void poll_name(const boost::asio::any_io_executor& executor, const PendingName& name,
               Duration pause, std::move_only_function<NameLookupDone> done) {
  const auto timer = std::make_shared<boost::asio::steady_timer>(executor, pause);
  timer->async_wait([timer, name, pause, done = std::move(done)](const auto& /*error*/) mutable {
    if (is_resolved(name)) return done(name.get().error, name.get().addresses);
    poll_name(timer->get_executor(), name, std::min<Duration>(2 * pause, 50 * kMillisecond),
              std::move(done));
  });
}

}  // namespace

void look_up_name(const boost::asio::any_io_executor& executor, const std::string& host,
                  const std::string& port, std::move_only_function<NameLookupDone> done) {
  // Never destroyed, because a static client may still connect while the process exits.
  static NameLookups& lookups = *std::make_unique<NameLookups>().release();
  ResolvedName found = resolve_blocking(host, port, NameResolver::numeric_host);
  PendingName name;
  try {
    if (found.error) name = lookups.join(host, port);
  } catch (const std::system_error&) {
    found.error = boost::asio::error::try_again;
  }
  if (name.valid()) return poll_name(executor, name, kMillisecond, std::move(done));
  boost::asio::post(executor, std::bind_front(std::move(done), found.error, found.addresses));
}

}  // namespace lignum::net
