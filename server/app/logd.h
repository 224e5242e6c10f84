#pragma once

// The program logd: parses the command line, runs the App and handles signals.

#include "storage/format/feature_level.h"

namespace lignum::server::logd {

// Returns the exit status. Call it from main(), before the process has other threads.
// `max_feature_level` is the highest level that the node supports.
[[nodiscard]] int run(int argc, char** argv, FeatureLevel max_feature_level);

}  // namespace lignum::server::logd
