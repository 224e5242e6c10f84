#pragma once

// Finds a mutant by its name.

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string_view>
#include <utility>

#include "jepsen/mutants/mutant.h"
#include "jepsen/mutants/mutant_list.h"

namespace lignum {

// The list is in the order of the enum.
static_assert([] {
  for (std::size_t i = 0; i < kMutantList.size(); ++i) {
    if (std::to_underlying(kMutantList[i].mutant) != i + 1) return false;
  }
  return true;
}());

[[nodiscard]] constexpr std::optional<Mutant> find_mutant(std::string_view name) {
  const auto* const found = std::ranges::find(kMutantList, name, &MutantLine::name);
  return found == kMutantList.end() ? std::nullopt : std::optional(found->mutant);
}

}  // namespace lignum
