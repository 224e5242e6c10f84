#include "storage/io/thread_name.h"

#include <pthread.h>

#include <string_view>

namespace lignum {

void set_thread_name(std::string_view name) {
  // The C library rejects a longer name instead of truncating it.
  ScopedThreadName::Buffer truncated{};
  name.copy(truncated.data(), truncated.size() - 1);
  ::pthread_setname_np(::pthread_self(), truncated.data());
}

ScopedThreadName::ScopedThreadName(std::string_view name) {
  ::pthread_getname_np(::pthread_self(), previous_.data(), previous_.size());
  set_thread_name(name);
}

ScopedThreadName::~ScopedThreadName() { set_thread_name(previous_.data()); }

}  // namespace lignum
