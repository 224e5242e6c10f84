#pragma once

// Topic settings in the Kafka front end: the conversion of requests into changes of a stream, and
// the limits that a topic places on produced batches. server/state/meta/stream_config.h defines the
// settings. Everything here is pure.
//
// A stream is Lignum's name for a topic, and net::StreamRoute is its entry in the cluster metadata.
// The handlers in topics.cc and produce.cc call these functions.

#include <cstdint>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/kafka/request_context.h"

namespace lignum::server::kafka {

// The settings that a request changes in `stream`. kInvalidRequest if it names one twice,
// kInvalidConfig if it appends to or subtracts from one that is not a list.
[[nodiscard]] Checked<net::ConfigChanges> changes_in(const std::vector<Setting>& settings);
[[nodiscard]] Checked<net::ConfigChanges> changes_in(const AlterConfigs::Resource& resource,
                                                     const net::StreamRoute& stream);
[[nodiscard]] Checked<net::ConfigChanges> changes_in(
    const IncrementalAlterConfigs::Resource& resource, const net::StreamRoute& stream);

struct RetentionReset {
  // The limits after a reset, and those that describe_config() reports as no override.
  net::StreamDefaults of_topic, of_node;
  // The request names the settings to reset, whereas AlterConfigs only omits them.
  bool is_explicit = false;
};

// Returns the update that applies `changes` to `stream`. A retention that is no topic setting is
// only reset explicitly. Fails with kInvalidConfig if that would lower it, or if the Raft group
// that stores the cluster metadata would reject the update.
[[nodiscard]] Checked<net::StreamSettings> checked_update(const net::StreamRoute& stream,
                                                          net::ConfigChanges changes,
                                                          const RetentionReset& reset);

// The current value and the source of each setting of `stream`, sorted by name.
[[nodiscard]] std::vector<DescribeConfigs::Response::Entry> describe_config(
    const net::StreamRoute& stream, const net::StreamDefaults& defaults);

// The settings of every broker, sorted by name: the defaults of topics under their broker names,
// and the limits of consumer groups. All are read-only.
[[nodiscard]] std::vector<DescribeConfigs::Response::Entry> describe_broker_config(
    const net::RoutingTable& table, const net::StreamDefaults& defaults);

// The number of replicas that the cluster keeps of each partition.
[[nodiscard]] std::int16_t replication_factor(const net::RoutingTable& table);

// Checks a produced batch against the limits that were set on its topic: kMessageTooLarge or
// kInvalidTimestamp. `now` is the node's wall clock. Decompresses the batch only if timestamps are
// limited. A malformed batch passes; the append rejects it.
[[nodiscard]] Checked<void> check_topic_limits(const net::StreamRoute& stream, Bytes batch,
                                               TimeMs now);

}  // namespace lignum::server::kafka
