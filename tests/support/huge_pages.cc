// Preloaded into GCC by ./dev, so that the memory of its garbage collector gets huge pages.
//
// The collector maps gigabytes without asking for them. If the kernel gives huge pages only on
// request, as Ubuntu's does, the page faults and TLB misses take a tenth of the compile time.

#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

#include <cstddef>

// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): glibc's are reserved.
extern "C" void* mmap(void* address, std::size_t bytes, int protection, int flags, int descriptor,
                      off_t offset) noexcept {
  // NOLINTNEXTLINE(performance-no-int-to-ptr): the system call returns an address.
  auto* mapped = reinterpret_cast<void*>(
      ::syscall(SYS_mmap, address, bytes, protection, flags, descriptor, offset));
  if (mapped != MAP_FAILED && (flags & MAP_ANONYMOUS) != 0) ::madvise(mapped, bytes, MADV_HUGEPAGE);
  return mapped;
}
