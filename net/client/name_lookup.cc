#include "net/client/name_lookup.h"

#include <algorithm>
#include <atomic>
#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/system/error_code.hpp>
#include <boost/system/system_error.hpp>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "storage/io/thread_name.h"

namespace lignum::net {

namespace {

using NameResolver = boost::asio::ip::tcp::resolver;

// One lookup. Asio gives each context a resolver thread, so lookups do not wait for one another.
struct PendingName {
  boost::asio::io_context context;
  NameResolver resolver{context};
  // These no longer change once `is_resolved` is set.
  boost::system::error_code error;
  NameResolver::results_type addresses;
  std::atomic<bool> is_resolved = false;
};

// Callers that retry join the running lookup, so that a silent DNS server does not pile up threads.
class NameLookups {
 public:
  // Never destroyed, because that would wait for the running lookups.
  static NameLookups& instance() {
    static NameLookups& lookups = *std::make_unique<NameLookups>().release();
    return lookups;
  }

  // Throws boost::system::system_error if there is no thread to spare.
  std::shared_ptr<PendingName> join(const std::string& host, const std::string& port) {
    collect();
    const MutexLock lock(mutex_);
    if (running_.contains({host, port})) return running_.at({host, port});
    const auto name = std::make_shared<PendingName>();
    const ScopedThreadName thread_name("lignum-resolver");
    name->resolver.async_resolve(host, port, [&it = *name](const auto& error, const auto& found) {
      it.error = error;
      it.addresses = found;
      it.is_resolved = true;
    });
    return running_[{host, port}] = name;
  }

  // Takes the results of the lookups that have ended.
  void collect() {
    const MutexLock lock(mutex_);
    std::erase_if(running_, [](const auto& each) { return each.second->context.poll() > 0; });
  }

 private:
  Mutex mutex_;
  std::map<std::pair<std::string, std::string>, std::shared_ptr<PendingName>> running_
      GUARDED_BY(mutex_);
};

// The lookup's thread does not post the result, because it may outlive the caller's context.
void poll_name(const boost::asio::any_io_executor& executor,
               const std::shared_ptr<PendingName>& name, Duration pause,
               MoveOnlyFunction<NameLookupDone> done) {
  const auto timer = std::make_shared<boost::asio::steady_timer>(executor, pause);
  timer->async_wait([timer, name, pause, done = std::move(done)](const auto& /*error*/) mutable {
    NameLookups::instance().collect();
    if (name->is_resolved) return done(name->error, name->addresses);
    poll_name(timer->get_executor(), name, std::min<Duration>(2 * pause, 50 * kMillisecond),
              std::move(done));
  });
}

}  // namespace

void look_up_name(const boost::asio::any_io_executor& executor, const std::string& host,
                  const std::string& port, MoveOnlyFunction<NameLookupDone> done) {
  boost::system::error_code error;
  const auto numeric =
      NameResolver(executor).resolve(host, port, NameResolver::numeric_host, error);
  std::shared_ptr<PendingName> name;
  try {
    if (error) name = NameLookups::instance().join(host, port);
  } catch (const boost::system::system_error& failure) {
    error = failure.code();
  }
  if (name) return poll_name(executor, name, kMillisecond, std::move(done));
  boost::asio::post(executor, std::bind_front(std::move(done), error, numeric));
}

}  // namespace lignum::net
