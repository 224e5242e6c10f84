#pragma once

// Administrative operations that `jepsen live` performs on the cluster under test as if they were
// faults. The functions are the begin and end callbacks of a FaultKind (fault.h); a begin callback
// returns the nodes that it affected.

#include "jepsen/live/fault.h"
#include "jepsen/live/live_cluster.h"

namespace lignum::jepsen::live {

// change_streams() creates a stream in addition to those of the workload, appends to it, trims it
// and changes its retention. delete_streams() checks that the stream still exists, and deletes it.
Nodes change_streams(FaultContext& fault_context, const Nodes& nodes);
void delete_streams(FaultContext& fault_context, const Nodes& nodes);

// drain() moves a node's replicas to other nodes. undrain() makes the node eligible for replicas
// again.
Nodes drain(FaultContext& fault_context, const Nodes& nodes);
void undrain(FaultContext& fault_context, const Nodes& nodes);

// Moves a shard of each stream to another Raft group. Each move starts a new section, the offset
// range of a shard that one group stores, and the number of sections is limited. If a shard has too
// many to move again, the older half of its records is trimmed.
Nodes move_shards(FaultContext& fault_context, const Nodes& nodes);

}  // namespace lignum::jepsen::live
