#include "server/service/internal_client.h"

#include <cstddef>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/wire/request_account.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/service/dead_shards.h"

namespace lignum::server {

ClientOptions InternalClients::options() const {
  const bool serves_all = !node_.access.reachable || node_.access.insecure;
  const bool plain = serves_all && node_.metadata.users()->empty();
  const std::string token = plain ? "" : node_.metadata.cluster_token();
  return {.endpoints = {endpoint_},
          .token = token,
          // Remotely reachable nodes refuse such a client unless they run with --insecure.
          .insecure = token.empty(),
          .name = net::kInternalClientName,
          .connect_later = true};
}

Result<std::shared_ptr<net::AsioClient>> InternalClients::now(std::size_t number) {
  ClientOptions wanted = options();
  const bool acts = !wanted.token.empty();
  const MutexLock lock(mutex_);
  Current& current = clients_.at(number);
  if (current.client == nullptr || acts != current.acts) {
    auto client = std::make_shared<net::AsioClient>(std::move(wanted), acts ? Caller::kNode : "");
    // Only HTTP requests append through this client, and they promise no order without a key.
    client->avoid_shards(
        [&router = node_.router](ShardKey shard) { return should_avoid(router, shard); });
    TRY(client->start());
    if (current.client) former_.push_back(current.client);
    current = {.client = std::move(client), .acts = acts};
    if (cancelled_) current.client->cancel();
  }
  return current.client;
}

void InternalClients::on_tick() {
  // Closed after the lock is released: their last callbacks may call now().
  std::vector<std::shared_ptr<net::AsioClient>> unused;
  const MutexLock lock(mutex_);
  for (auto& former : former_) {
    if (former.use_count() == 1) unused.push_back(std::move(former));
  }
  std::erase(former_, nullptr);
}

void InternalClients::cancel() {
  const MutexLock lock(mutex_);
  cancelled_ = true;
  for (const Current& current : clients_) {
    if (current.client) current.client->cancel();
  }
  for (const auto& former : former_) former->cancel();
}

}  // namespace lignum::server
