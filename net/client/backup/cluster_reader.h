#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "net/client/call.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::net {

// Reads the groups of a running cluster for a backup, with the request `read_group`. Blocks.
class ClusterReader {
 public:
  // Sends a request to the leader of its group and returns the result; tries again after transient
  // failures. Simulations run their events until the reply is there.
  using SendRequest = std::function<CallResult(wire::Request)>;
  explicit ClusterReader(SendRequest send_request) : send_request_(std::move(send_request)) {}

  struct Cluster {
    std::string id;               // 16 bytes
    std::vector<GroupId> groups;  // data groups, ascending
    std::string key;              // its public key
  };
  [[nodiscard]] Result<Cluster> cluster();

  struct Times {
    // No record that was acknowledged before the call has a later append time.
    TimeUs closed = 0;
    // The wall clock of the node that replied.
    TimeUs now = 0;
  };
  [[nodiscard]] Result<Times> times(GroupId group);

  struct State {
    schema::GroupState state;
    std::uint32_t command_version = 0;
  };
  // Pairs of a data group may be from different moments. Those of group 0 are from one.
  [[nodiscard]] Result<State> state(GroupId group);

  struct Batches {
    std::vector<Entry> batches;  // by append time; headers without index, term and group chain
    TimeUs next_after = 0;       // `until` if there are no more
  };
  // Returns the next batches appended after `after`, up to and including `until`.
  [[nodiscard]] Result<Batches> batches(GroupId group, TimeUs after, TimeUs until);

  // Has the cluster sign the SHA-256 digest of a backup's file (ClusterKeys::sign_backup()).
  [[nodiscard]] Result<std::string> sign(const std::string& digest);

 private:
  struct Page {
    wire::ReadGroupReply reply;
    Payload payload;
  };
  [[nodiscard]] Result<Page> read_group(wire::Request request);
  struct StatePage {
    wire::ReadGroupReply reply;
    schema::GroupState part;
  };
  [[nodiscard]] Result<StatePage> read_state_page(GroupId group, const std::string& after_key);
  // Adds the pages of a state. False if they do not fit together.
  [[nodiscard]] Result<bool> read_state(GroupId group, State& out);

  const SendRequest send_request_;
};

}  // namespace lignum::net
