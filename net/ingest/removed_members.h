#pragma once

// Applies `fields -NAME` of an ingest rule to JSON within a record. The stage itself only removes
// fields, so a secret would remain in a document that is stored whole as the message.

#include "net/client/client.h"
#include "net/ingest/ingest_rules.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"

namespace lignum::ingest {

// Replaces the value of each member that `rule` removes with "***", in the message and in the
// fields. A nested member has a name such as user.password. Fails only if `memory` refuses.
[[nodiscard]] Result<void> mask_removed_members(const IngestRules::Rule& rule, Record& record,
                                                net::MemoryMeter& memory);

}  // namespace lignum::ingest
