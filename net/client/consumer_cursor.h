#pragma once

// Keeps the position of a reader in the cluster, as the committed offsets of a consumer group, so
// that the reader can continue on any machine (docs/guides/client.md). A cursor is the text that
// Tail::cursor() returns.
//
//     lignum::ConsumerCursor saved(client, "alerts");
//     lignum::TailOptions options{.streams = {"app"}};
//     auto cursor = saved.load(options.streams);
//     if (*cursor) options.start = {.kind = lignum::TailStart::Kind::kCursor, .cursor = **cursor};
//     auto tail = client.tail(options);
//     // ... process records, then:
//     auto stored = saved.commit((*tail)->cursor());

#include <chrono>
#include <cstddef>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum {

// The offsets of one consumer group, for a single reader that does not join the group.
//
// Needs the permission `group` on the name, and `read` on the streams. load() and commit() block,
// so a callback of the client must not call them. Not thread-safe.
class ConsumerCursor {
 public:
  // `client` must come from Client::connect() and outlive this object. An unchanged cursor is
  // committed again after `renew_after`, because offsets expire after 7 days without a commit.
  ConsumerCursor(Client& client, std::string name,
                 std::chrono::milliseconds renew_after = std::chrono::hours(1))
      : client_(client), name_(std::move(name)), renew_after_(renew_after) {}

  // Returns the committed offsets in the named streams as a cursor, or nothing if the consumer
  // group does not exist. A tail that starts from it reads shards without an offset from their
  // first record, such as those of a stream that was deleted and created again.
  [[nodiscard]] Result<std::optional<std::string>> load(std::span<const std::string> streams);
  // The streams without offsets that the last load() has placed at their first record.
  [[nodiscard]] const std::vector<std::string>& new_streams() const { return new_streams_; }

  // Stores the positions in `cursor`, and creates the consumer group if necessary. Offsets in other
  // shards are kept, and positions in deleted streams are ignored. An empty cursor stores nothing,
  // but is refused like any other. Sends no request unless needs_commit().
  //
  // Fails with kConflict while Kafka clients are members, and with kOffsetMismatch if a seek
  // or another reader has moved or deleted an offset that this object committed; load() then
  // returns the new position. After any error, some of the shards may be stored. The call is safe
  // to repeat, also with a later cursor.
  [[nodiscard]] Result<void> commit(std::string_view cursor);

  // False if `cursor` is the last one that was committed, and does not have to be renewed yet.
  [[nodiscard]] bool needs_commit(std::string_view cursor) const;
  // The number of shards of the last committed cursor, without those that do not exist.
  [[nodiscard]] std::size_t committed_shards() const { return committed_.size(); }

 private:
  // The next offset, and the append time of the record before it, or WallTime() if that is unknown.
  using Position = std::pair<Offset, WallTime>;

  [[nodiscard]] bool needs_renewal() const;
  // Commits the positions in one request.
  [[nodiscard]] Result<void> send(std::span<const std::pair<ShardKey, Position>> positions);

  Client& client_;
  const std::string name_;
  const std::chrono::milliseconds renew_after_;
  // The shard that stores the consumer group, once it is known.
  std::optional<ShardKey> home_;
  std::vector<std::string> new_streams_;
  // The positions that the cluster has acknowledged.
  std::map<ShardKey, Position> committed_;
  // The cursor of the last commit, if that succeeded.
  std::optional<std::string> cursor_;
  // When all positions were last sent.
  std::optional<std::chrono::steady_clock::time_point> renewed_at_;
};

}  // namespace lignum
