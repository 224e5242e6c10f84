#pragma once

// The kinds of objects that `logctl apply` manages, and their requests. The nodes validate and
// normalize every object, so this code knows neither their limits nor their defaults.

#include <boost/json/object.hpp>
#include <optional>
#include <span>
#include <string>

#include "cli/apply/plan.h"
#include "cli/config/session.h"
#include "net/client/client.h"
#include "raft/base/error.h"

namespace lignum::cli {

// An object refers only to objects of earlier kinds.
[[nodiscard]] std::span<const ObjectKind> object_kinds();

// Lists the objects of all kinds.
[[nodiscard]] Result<Inventory> fetch_inventory(Session& session);

// After a manual change, tells the user if a set manages the object. `list` is an ObjectKind::list.
// Errors are ignored, because the change has already succeeded.
void note_if_managed(Session& session, const std::string& list, const std::string& name);

struct StreamPreview {
  StreamDescription stream;
  // The limits that would delete records without a wait.
  std::optional<PendingChange> at_once{};
};
// Returns the settings that Client::change_stream() would leave, or its error, and changes nothing.
// A stream that does not exist is validated as a new one. Fails with kUnsupported on version 1.0.
[[nodiscard]] Result<StreamPreview> preview_stream(Client& client, const std::string& name,
                                                   const StreamChanges& changes);
// Returns the canonical members of a stream. A pending limit counts as set.
[[nodiscard]] boost::json::object stream_members(const StreamDescription& stream);

}  // namespace lignum::cli
