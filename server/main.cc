// The entry point of logd.

#include "server/app/logd.h"
#include "storage/format/feature_level.h"

int main(int argc, char** argv) {
  return lignum::server::logd::run(argc, argv, lignum::kMaxFeatureLevel);
}
