#pragma once

// The administrative part of the client API, independent of the transport. AsioClient derives from
// AdminClient to send the requests over the network, and the HTTP server's AuthorizedClient to send
// them on behalf of an HTTP caller. net/client/client.h documents the overridden methods.

#include <cstddef>
#include <cstdint>
#include <future>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum::net {

// Implements the Client methods that manage streams, nodes and users on top of
// send_request_async(). They run on the caller's thread.
class AdminClient : public Client {
 public:
  Result<StreamDescription> create_stream(std::string_view name, StreamOptions options) override;
  Result<std::vector<StreamDescription>> list_streams() override;
  Result<std::vector<StreamDescription>> list_known_streams() override;
  Result<StreamDescription> describe_stream(std::string_view name) override;
  void measure_streams(std::span<StreamDescription> streams) override;
  Result<StreamDescription> describe_sections(std::string_view name) override;
  Result<Offset> trim(std::string_view stream, ShardNumber shard, Offset before) override;
  Result<void> erase(std::string_view stream, ShardNumber shard,
                     std::vector<RecordPosition> records) override;
  Result<StreamDescription> change_stream(std::string_view name, StreamChanges changes) override;
  Result<std::optional<DeletedStream>> request_deletion(std::string_view name,
                                                        DeletionOptions options) override;
  Result<std::vector<StreamDescription>> list_deleted_streams() override;
  Result<UndoneStream> undo_stream(std::string_view name, bool replace) override;
  Result<NodeStat> stat() override;
  Result<std::vector<ClusterMember>> members() override;
  Result<Epoch> wait_for_change(Epoch known) override;
  PendingEpoch request_confirmed_epoch() override;
  Result<void> remove_node(NodeId node) override;
  Result<std::vector<ReplicaMove>> drain_node(NodeId node, bool dry_run) override;
  Result<void> undrain_node(NodeId node) override;
  Result<void> set_cordoned(NodeId node, bool cordoned) override;
  Result<std::uint32_t> add_groups(std::uint32_t count) override;
  Result<void> finalize(FeatureLevel level) override;
  Result<ShardLoads> shard_loads(std::string_view stream) override;
  Result<ShardMoved> move_shard(std::string_view stream, ShardNumber shard, GroupId group) override;
  Result<Balance> balance(std::optional<bool> on) override;
  Result<std::vector<User>> list_users() override;
  Result<NewKey> add_user(const User& user) override;
  Result<void> set_user(const User& user) override;
  Result<void> remove_user(std::string_view name) override;
  Result<NewKey> add_key(std::string_view user) override;
  Result<void> remove_key(std::string_view user, std::uint32_t number) override;
  Result<ConsumerList> list_consumers(std::string_view name) override;
  // Like list_consumers(), but passes each consumer group to `admit` as it arrives, and stops at
  // its first error. One stored offset lists all shards of its stream, so the list can be a
  // thousand times larger than the state, and a node must not collect it unchecked.
  using AdmitConsumers = CopyableFunction<Result<void>(const ConsumerGroup&)>;
  // With kFairShares, the nodes limit the list, and `missing` is kTooLarge if they have omitted
  // anything. The lags of the creators with the fewest shards are requested first, so cancel()
  // affects them last.
  enum class ConsumerScope : std::uint8_t { kAll, kFairShares };
  Result<ConsumerList> list_admitted_consumers(std::string_view name, const AdmitConsumers& admit,
                                               ConsumerScope scope = ConsumerScope::kAll);
  Result<std::vector<ConsumerOffset>> seek_consumers(const ConsumerSeek& seek,
                                                     const TailStart& to) override;
  Result<void> forget_consumers(std::string_view name) override;
  Result<std::string> set_log_level(std::string_view level) override;

  // Sends a request with the retry policy of its Operation (net/wire/operation.h), and blocks until
  // it completes. Fails with kProtocol unless the response has the body that answers the request.
  [[nodiscard]] Result<wire::Response> call(wire::Request request,
                                            std::optional<ShardKey> shard = {});
  // As append_view() for each record and its tag, but no batch is sent before all are queued. Stops
  // at the first record that is refused, and returns the number before it. If that is 0, returns
  // the error instead.
  [[nodiscard]] virtual Result<std::size_t> append_views(std::string_view stream,
                                                         std::span<const BorrowedRecord> records,
                                                         AppendListener& listener,
                                                         std::span<const std::uint64_t> tags) = 0;

  // Sends a request and blocks until it completes. If `shard` is set, the request goes to the
  // leader of that shard. `retry` says whether it is repeated after a temporary failure, and
  // `payload` holds raw bytes that accompany it. Nodes also use this method, for requests outside
  // the public API.
  [[nodiscard]] Result<wire::Response> send_request(wire::Request request,
                                                    std::optional<ShardKey> shard, Retry retry,
                                                    Payload payload = {});
  // Like send_request(), but does not wait for the result.
  [[nodiscard]] virtual std::future<CallResult> send_request_async(wire::Request request,
                                                                   std::optional<ShardKey> shard,
                                                                   Retry retry,
                                                                   Payload payload) = 0;
  // Asks the cluster for the metadata of the stream called `name`.
  [[nodiscard]] Result<wire::StreamInfo> resolve(std::string_view name);

 protected:
  // The lists of list_streams(), list_known_streams() and list_deleted_streams().
  enum class Listing : std::uint8_t { kConfirmed, kKnown, kDeleted };
  // Like those methods, but passes each stream to `admit` as it arrives. An error from `admit`
  // aborts the listing.
  [[nodiscard]] Result<std::vector<StreamDescription>> list_admitted(
      const CopyableFunction<Result<void>(const StreamDescription&)>& admit, Listing listing);

 private:
  // False if requests can only be served by the configured endpoints
  // (ClientOptions::only_endpoints).
  [[nodiscard]] virtual bool reaches_other_nodes() const = 0;
  // Requests a page of streams, from another node if the first cannot confirm it. Only kKnown can
  // return an unconfirmed page.
  [[nodiscard]] Result<wire::Response> list_page(const wire::Request& request, Listing listing);
  // Queries other nodes for the shards that are missing from one node's reply to `request`.
  void complete(const wire::Request& request, StreamDescription& stream);
  // Applies a change to a user and returns the user's resulting state.
  [[nodiscard]] Result<wire::UsersReply> change_users(wire::UsersRequest change);
};

}  // namespace lignum::net
