#pragma once

// Compares definitions with a cluster, and decides what `logctl apply` changes
// (docs/guides/apply.md).

#include <span>
#include <string>

#include "cli/apply/definitions.h"
#include "cli/apply/plan.h"
#include "cli/config/session.h"
#include "raft/base/error.h"

namespace lignum::cli {

struct PlanOptions {
  // The set that manages the defined objects, or empty.
  std::string set;
  // Deletes the objects of `set` that are no longer defined.
  bool prune = false;
  // Lets `set` take over the objects that differ from their definitions or belong to another set.
  bool adopt = false;
  // Applies the limits of the defined policies to the streams that already exist.
  bool existing = false;
};

// Changes nothing, and sends about one request for each definition. Fails only if the cluster
// cannot be asked; everything that it refuses is collected in Plan::problems.
[[nodiscard]] Result<Plan> make_plan(Session& session, std::span<const Definition> definitions,
                                     const PlanOptions& options);

// Carries out a step of a plan without problems. After a failure, a new plan contains what remains.
[[nodiscard]] Result<void> apply_step(Session& session, const PlanStep& step);

}  // namespace lignum::cli
