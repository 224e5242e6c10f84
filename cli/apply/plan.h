#pragma once

// The changes that make a cluster match a set of files. planner.h computes them, diff.h prints
// them, and `logctl apply` carries them out.

#include <boost/json/object.hpp>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "cli/apply/definitions.h"
#include "cli/config/session.h"
#include "net/client/client.h"
#include "raft/base/error.h"

namespace lignum::cli {

// The objects of one kind by name. Their members are canonical: they have the nodes' spelling,
// defaults are omitted, and lists whose order has no meaning are sorted. Two objects with the same
// settings therefore have the same members.
using ObjectsByName = std::map<std::string, boost::json::object>;

// The objects of a cluster that the caller may see.
struct Inventory {
  // Has an entry for each ObjectKind::list.
  std::map<std::string, ObjectsByName> objects;
  // The set of each managed object, by LIST/NAME.
  std::map<std::string, std::string> sets;
  // The names of users, including those of single sign-on, and of roles. It is complete only for an
  // administrator, and empty if the cluster has no users.
  std::set<std::string> principals;
  // The keys of each visible user.
  std::map<std::string, std::vector<User::Key>> keys;
  bool is_admin = false;
};

struct Plan;
struct PlanStep;

// The operations on one kind of object. They block until the cluster replies.
struct ObjectKind {
  // The list in a file, such as "ingest_rules", and the word in messages, such as "ingest rule".
  const char* list;
  const char* noun;
  Result<ObjectsByName> (*fetch)(Session& session);
  // Has a node validate `step.request`, which it may amend, and sets `step.after`. Changes nothing
  // in the cluster. `plan` contains the steps that come before this one.
  Result<void> (*check)(Session& session, const Plan& plan, PlanStep& step);
  // Creating an object takes a single request, so an interrupted run never leaves half of one.
  Result<void> (*put)(Session& session, const PlanStep& step);
  // Null for streams, which are never deleted.
  Result<void> (*remove)(Session& session, const std::string& name);
};

// What happens to one object, which may be nothing.
struct PlanStep {
  const ObjectKind* kind = nullptr;
  std::string name;
  // Null if the files do not define the object. The definitions must outlive the plan.
  const Definition* definition = nullptr;
  // The canonical members. `before` is absent if the object is created, and `after` if it is
  // deleted.
  std::optional<boost::json::object> before{}, after{};
  // The members that ObjectKind::put sends. They can contain a secret, and are never printed.
  boost::json::object request{};
  // The set that manages the object, or empty.
  std::string set_before{}, set_after{};
  // If not empty, how the change can delete records, and another consequence.
  std::string data_loss{}, remark{};
  // Revoking a key cannot be undone, so it needs the same confirmation as a deletion.
  bool revokes_keys = false;

  // The object in messages, such as "alert shop-5xx".
  [[nodiscard]] std::string title() const { return kind->noun + (" " + name); }
  // The key of Inventory::sets, which is also the ID of the object's marker.
  [[nodiscard]] std::string marker() const { return kind->list + ("/" + name); }
};

struct Plan {
  Inventory stored;
  // In the order in which they must be applied.
  std::vector<PlanStep> steps{};
  // Why the plan must not be applied. Each message names the object, and its file if it has one.
  std::vector<Error> problems{};
  // The differences that the plan leaves, each with the flag that would remove it.
  std::vector<std::string> notes{};
};

}  // namespace lignum::cli
