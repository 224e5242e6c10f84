#pragma once

// Finds a mutant (a deliberate bug for mutation testing, see mutant.h) by the name that is given to
// `jepsen sim --mutant` or in LIGNUM_MUTANT.

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string_view>
#include <utility>

#include "jepsen/mutants/mutant.h"
#include "jepsen/mutants/mutant_list.h"

namespace lignum {

// kMutantList must be in the order of the enum Mutant, without kNone.
static_assert([] {
  for (std::size_t i = 0; i < kMutantList.size(); ++i) {
    if (std::to_underlying(kMutantList[i].mutant) != i + 1) return false;
  }
  return true;
}());

[[nodiscard]] constexpr std::optional<Mutant> find_mutant(std::string_view name) {
  const auto* const found = std::ranges::find(kMutantList, name, &MutantDescription::name);
  return found == kMutantList.end() ? std::nullopt : std::optional(found->mutant);
}

}  // namespace lignum
