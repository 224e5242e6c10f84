#pragma once

// The whole program: parses the arguments, connects, runs the verb.

#include <string>
#include <vector>

namespace lignum::cli {

[[nodiscard]] int run_program(const std::vector<std::string>& arguments);

}  // namespace lignum::cli
