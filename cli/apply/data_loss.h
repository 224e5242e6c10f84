#pragma once

// Decides which changes of settings can irreversibly delete records or store secrets. Where that
// cannot be known, the answer is yes. The arguments are canonical members (plan.h), and are empty
// for an object that does not exist. Each function returns a phrase such as "deletes the records
// older than 3d", or an empty string if the change is safe.

#include <boost/json/object.hpp>
#include <optional>
#include <string>

#include "cli/apply/plan.h"
#include "net/client/client.h"
#include "storage/text/units.h"

namespace lignum::cli {

// Returns the retention limits of a stream that are lower in `after`, if there are any.
[[nodiscard]] std::optional<PendingChange> lowered_retention(const boost::json::object& before,
                                                             const boost::json::object& after);
// The caller decides which lower retention limits count as a loss, and passes them as `retention`.
[[nodiscard]] std::string stream_data_loss(const boost::json::object& before,
                                           const boost::json::object& after,
                                           const std::optional<PendingChange>& retention = {});
// Returns "from TIME on, it deletes the records older than 12 minutes (...)" for pending limits.
[[nodiscard]] std::string describe_pending(const PendingChange& pending, Zone zone);
[[nodiscard]] std::string policy_data_loss(const boost::json::object& before,
                                           const boost::json::object& after);
// `stored` has the cluster's ingest rules before the change.
[[nodiscard]] std::string ingest_rule_data_loss(const std::string& name,
                                                const boost::json::object& before,
                                                const boost::json::object& after,
                                                const ObjectsByName& stored);

}  // namespace lignum::cli
