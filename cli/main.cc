#include <malloc.h>

#include <string>
#include <vector>

#include "cli/program.h"

namespace {

// As in logd: what a tail buffers is freed and taken again all the time.
constexpr int kRetainedHeapBytes = 8 << 20;

}  // namespace

int main(int argc, char** argv) {
  mallopt(M_MMAP_THRESHOLD, kRetainedHeapBytes);
  mallopt(M_TRIM_THRESHOLD, kRetainedHeapBytes);
  return lignum::cli::run_program(std::vector<std::string>(argv + 1, argv + argc));
}
