// liblignum_faults.so, which is preloaded into logd: it lets the harness change the clock of one
// process, and slow down or fail its writes. It replaces functions of libc and calls the real ones.

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/poll.h>
#include <sys/types.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <ctime>

#include "jepsen/live/fault_shim_control.h"

namespace {

using lignum::jepsen::live::FaultShimControl;
using lignum::jepsen::live::kFaultShimVariable;

constexpr std::int64_t kNanosecondsPerSecond = 1'000'000'000;

FaultShimControl& page() {
  static FaultShimControl none{};
  static FaultShimControl* const kFound = [] {
    const char* const path = std::getenv(kFaultShimVariable);
    const int file = path == nullptr ? -1 : ::open(path, O_RDWR | O_CLOEXEC);
    if (file < 0) return &none;
    void* const memory =
        ::mmap(nullptr, sizeof(FaultShimControl), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    ::close(file);
    return memory == MAP_FAILED ? &none : static_cast<FaultShimControl*>(memory);
  }();
  return *kFound;
}

[[gnu::constructor]] void report_loaded() { page().loaded = 1; }

template <class Function>
Function* real(const char* name) {
  return reinterpret_cast<Function*>(::dlsym(RTLD_NEXT, name));
}

// Sets errno and returns true if a write must fail.
bool fails() {
  const std::int32_t error = page().write_error;
  if (error != 0) errno = error;
  return error != 0;
}

void delay() {
  // Sleep in short steps, so that the harness can end the delay.
  constexpr std::int32_t kStep = 10;
  for (std::int32_t waited = 0; waited < page().sync_delay_ms; waited += kStep) {
    ::poll(nullptr, 0, kStep);
  }
}

}  // namespace

extern "C" {

int clock_gettime(clockid_t clock, timespec* time) noexcept {
  static auto* const kNext = real<int(clockid_t, timespec*)>("clock_gettime");
  const int result = kNext(clock, time);
  if (result != 0 || (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE)) return result;
  const std::int64_t moved =
      time->tv_sec * kNanosecondsPerSecond + time->tv_nsec + page().clock_offset_ns;
  time->tv_sec = moved / kNanosecondsPerSecond;
  time->tv_nsec = moved % kNanosecondsPerSecond;
  return result;
}

int fsync(int file) {
  static auto* const kNext = real<int(int)>("fsync");
  delay();
  if (page().sync_lies != 0) return 0;
  return fails() ? -1 : kNext(file);
}

int fdatasync(int file) {
  static auto* const kNext = real<int(int)>("fdatasync");
  delay();
  if (page().sync_lies != 0) return 0;
  return fails() ? -1 : kNext(file);
}

ssize_t pwrite(int file, const void* data, std::size_t size, off_t position) {
  static auto* const kNext = real<ssize_t(int, const void*, std::size_t, off_t)>("pwrite");
  // A direct write would survive a power failure without a sync, so it must stay in the cache.
  if (page().sync_lies != 0) ::fcntl(file, F_SETFL, ::fcntl(file, F_GETFL) & ~O_DIRECT);
  return fails() ? -1 : kNext(file, data, size, position);
}

}  // extern "C"
