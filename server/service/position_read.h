#pragma once

// Reads with ReadRequest.position_names, by which `logctl follow` finds out how far it has sent its
// files. An agent runs on every host, so it should not be able to read the logs of all others.
//
// Such a read needs only the permission to write. It reveals the offsets and times of all batches,
// as offsets requests do. Of the content, it reveals only the positions in the files that the
// caller names. Those names are random, and known only to their agent and to the stream's readers.

#include "net/proto/client.pb.h"
#include "server/service/call.h"

namespace lignum::server {

// True if the read has position names, and no field by which its reply would depend on the content
// of other records, such as a query.
[[nodiscard]] bool is_position_read(const wire::ReadRequest& read);

// Returns a function that empties the records of a reply to `read`, and passes it to `respond`.
[[nodiscard]] Respond with_only_positions(const wire::ReadRequest& read, Respond respond);

}  // namespace lignum::server
