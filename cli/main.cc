#include <malloc.h>

#include <string>
#include <vector>

#include "cli/program.h"
#include "storage/io/core_dumps.h"

namespace {

// As in logd, the heap is retained because a tail constantly frees and reallocates buffers.
constexpr int kRetainedHeapBytes = 8 << 20;

}  // namespace

int main(int argc, char** argv) {
  lignum::disable_core_dumps();
  mallopt(M_MMAP_THRESHOLD, kRetainedHeapBytes);
  mallopt(M_TRIM_THRESHOLD, kRetainedHeapBytes);
  return lignum::cli::run_program(std::vector<std::string>(argv + 1, argv + argc));
}
