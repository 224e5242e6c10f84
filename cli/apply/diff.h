#pragma once

// Compares the objects of a plan, and formats the plan for its reviewer.

#include <boost/json/object.hpp>
#include <string>

#include "cli/apply/plan.h"

namespace lignum::cli {

// Returns the canonical members (see ObjectsByName) of an object that a node has returned.
[[nodiscard]] boost::json::object canonical_members(const boost::json::object& object);

// True if the step creates, changes or deletes its object.
[[nodiscard]] bool changes_object(const PlanStep& step);
// Also true if it changes only the object's set.
[[nodiscard]] bool changes_anything(const PlanStep& step);

// Returns a paragraph for each step that changes anything. `color` adds ANSI escape sequences.
[[nodiscard]] std::string diff_text(const Plan& plan, bool color);
// Returns "2 to create, 5 unchanged", or, if the plan is `done`, "2 created, 5 unchanged".
[[nodiscard]] std::string plan_summary(const Plan& plan, bool done);

}  // namespace lignum::cli
