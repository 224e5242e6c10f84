#pragma once

// Names threads for `top -H`, `perf` and debuggers. docs/ARCHITECTURE.md lists the threads of logd.

#include <array>
#include <string_view>

namespace lignum {

// Names the calling thread. Linux keeps the first 15 bytes. Failures are ignored. Do not call it on
// the main thread, whose name identifies the process to `ps` and `pkill`.
void set_thread_name(std::string_view name);

// Renames the calling thread until it is destroyed. A thread inherits the name of its creator, so
// this names a thread that a library starts meanwhile, such as the resolver of Asio.
class ScopedThreadName {
 public:
  explicit ScopedThreadName(std::string_view name);
  ~ScopedThreadName();
  ScopedThreadName(const ScopedThreadName&) = delete;
  ScopedThreadName& operator=(const ScopedThreadName&) = delete;

  // A name with its terminating null byte.
  using Buffer = std::array<char, 16>;

 private:
  Buffer previous_{};
};

}  // namespace lignum
