// libappend_cost_shim.so, which append_cost_test.py preloads into logd and logctl. It counts their
// allocations, and on request slows down their clocks and timers. It replaces functions of glibc
// and calls the real ones, without adding or saving a system call.

#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>  // NOLINT(modernize-deprecated-headers): sigtimedwait and signal sets
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdarg>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <ctime>

// The names and signatures are glibc's, which declares some of the types in private headers.
// NOLINTBEGIN(*-identifier*,cert-dcl*,*-parameter-name,misc-include-cleaner)

namespace {

// The contents of the file that LIGNUM_COST_FILE names. Times are in nanoseconds.
struct Shared {
  std::atomic<std::int64_t> allocations;
  // The value of the monotonic clock from which time passes slowly, or 0.
  std::atomic<std::int64_t> slow_since;
  // The wall clock minus the monotonic clock. A node would notice if only one of them were slow.
  std::atomic<std::int64_t> wall_offset;
};

constexpr std::int64_t kSlowdown = 10'000;
constexpr std::int64_t kSecond = 1'000'000'000;

Shared unmapped;
Shared* shared = &unmapped;

[[gnu::constructor]] void map_shared() {
  const char* const path = std::getenv("LIGNUM_COST_FILE");
  const int file = path == nullptr ? -1 : ::open(path, O_RDWR | O_CLOEXEC);
  void* const memory = ::mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (memory == MAP_FAILED) std::abort();
  ::close(file);
  shared = static_cast<Shared*>(memory);
}

template <class Function>
Function* real(const char* name) {
  return reinterpret_cast<Function*>(::dlsym(RTLD_NEXT, name));
}

std::int64_t nanoseconds_of(const timespec& time) { return (time.tv_sec * kSecond) + time.tv_nsec; }
timespec timespec_of(std::int64_t time) {
  return {.tv_sec = time / kSecond, .tv_nsec = time % kSecond};
}

// Converts a monotonic deadline, or a timeout, of the process to real time.
timespec stretched(const timespec& time, bool is_deadline) {
  const std::int64_t since = shared->slow_since;
  const std::int64_t origin = is_deadline ? since : 0;
  const std::int64_t wait = nanoseconds_of(time) - origin;
  if (since == 0 || wait <= 0) return time;
  // A slow second outlasts the test, and the limit prevents an overflow.
  return timespec_of(origin + (std::min(wait, kSecond) * kSlowdown));
}

void* counted(void* memory) {
  ++shared->allocations;
  return memory;
}

}  // namespace

extern "C" {

// dlsym() allocates, so it cannot be used to find these.
void* __libc_malloc(std::size_t bytes);
void* __libc_calloc(std::size_t count, std::size_t bytes);
void* __libc_realloc(void* memory, std::size_t bytes);
void* __libc_memalign(std::size_t alignment, std::size_t bytes);

void* malloc(std::size_t bytes) noexcept { return counted(__libc_malloc(bytes)); }
void* calloc(std::size_t count, std::size_t bytes) noexcept {
  return counted(__libc_calloc(count, bytes));
}
void* realloc(void* memory, std::size_t bytes) noexcept {
  return counted(__libc_realloc(memory, bytes));
}
void* aligned_alloc(std::size_t alignment, std::size_t bytes) noexcept {
  return counted(__libc_memalign(alignment, bytes));
}
int posix_memalign(void** memory, std::size_t alignment, std::size_t bytes) noexcept {
  *memory = counted(__libc_memalign(alignment, bytes));
  return *memory == nullptr ? ENOMEM : 0;
}

int clock_gettime(clockid_t clock, timespec* time) noexcept {
  static auto* const kReal = real<decltype(clock_gettime)>("clock_gettime");
  const int result = kReal(clock, time);
  const std::int64_t since = shared->slow_since;
  if (since == 0 || (clock != CLOCK_MONOTONIC && clock != CLOCK_REALTIME)) return result;
  kReal(CLOCK_MONOTONIC, time);
  const std::int64_t now = nanoseconds_of(*time);
  *time = timespec_of(std::min(now, since + ((now - since) / kSlowdown)) +
                      (clock == CLOCK_REALTIME ? shared->wall_offset.load() : 0));
  return result;
}

int timerfd_settime(int timer, int flags, const itimerspec* value, itimerspec* old) noexcept {
  static auto* const kReal = real<decltype(timerfd_settime)>("timerfd_settime");
  const itimerspec slow{.it_interval = stretched(value->it_interval, false),
                        .it_value = stretched(value->it_value, (flags & TFD_TIMER_ABSTIME) != 0)};
  return kReal(timer, flags, &slow, old);
}

int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock,
                           const timespec* deadline) {
  static auto* const kReal = real<decltype(pthread_cond_clockwait)>("pthread_cond_clockwait");
  const timespec slow = stretched(*deadline, true);
  return kReal(condition, mutex, clock, &slow);
}

int sigtimedwait(const sigset_t* signals, siginfo_t* info, const timespec* timeout) {
  static auto* const kReal = real<decltype(sigtimedwait)>("sigtimedwait");
  if (timeout == nullptr) return kReal(signals, info, nullptr);
  const timespec slow = stretched(*timeout, false);
  return kReal(signals, info, &slow);
}

// std::future waits with this. Its deadlines would otherwise soon lie in the real past, so requests
// would time out at once, and a loop around wait_for() would never sleep.
long syscall(long number, ...) noexcept {
  static auto* const kReal = real<decltype(syscall)>("syscall");
  // Like glibc, this passes on six words whatever the call. Their names are those of futex().
  std::va_list words;
  va_start(words, number);
  const long address = va_arg(words, long);
  const long operation = va_arg(words, long);
  const long value = va_arg(words, long);
  const timespec* deadline = va_arg(words, const timespec*);
  const long second_address = va_arg(words, long);
  const long mask = va_arg(words, long);
  va_end(words);
  timespec slow{};
  if (number == SYS_futex && deadline != nullptr &&
      (static_cast<int>(operation) & ~FUTEX_PRIVATE_FLAG) == FUTEX_WAIT_BITSET) {
    slow = stretched(*deadline, true);
    deadline = &slow;
  }
  return kReal(number, address, operation, value, deadline, second_address, mask);
}

}  // extern "C"

// NOLINTEND(*-identifier*,cert-dcl*,*-parameter-name,misc-include-cleaner)
