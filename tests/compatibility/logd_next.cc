// A stand-in for the next release: logd with support for one more feature level.

#include "server/app/logd.h"
#include "storage/format/feature_level.h"

int main(int argc, char** argv) {
  return lignum::server::logd::run(argc, argv, lignum::kTestFeatureLevel);
}
