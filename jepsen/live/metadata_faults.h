#pragma once

// Administrative operations that are injected like faults. Each pair of functions is the begin and
// end of a FaultKind.

#include "jepsen/live/fault.h"
#include "jepsen/live/live_cluster.h"

namespace lignum::jepsen::live {

// Creates a stream beside the audited one, appends to it, trims it and changes its retention. Later
// it must still exist, and is deleted.
Nodes change_streams(FaultContext& fault_context, const Nodes& nodes);
void delete_streams(FaultContext& fault_context, const Nodes& nodes);

// Moves a node's replicas to other nodes, and later makes it eligible for replicas again.
Nodes drain(FaultContext& fault_context, const Nodes& nodes);
void undrain(FaultContext& fault_context, const Nodes& nodes);

// Moves a shard of each stream to another group. A shard that has too many sections to move again
// loses the older half of its records by a trim.
Nodes move_shards(FaultContext& fault_context, const Nodes& nodes);

}  // namespace lignum::jepsen::live
