#include "net/client/tail/tail_open_guard.h"

#include <functional>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"

namespace lignum {

namespace {

thread_local const TailOpenGuard* open_guard = nullptr;

}  // namespace

TailOpenGuard::TailOpenGuard(std::function<Result<void>()> check) : check_(std::move(check)) {
  CHECK(open_guard == nullptr);
  open_guard = this;
}

TailOpenGuard::~TailOpenGuard() { open_guard = nullptr; }

Result<void> TailOpenGuard::poll() {
  return open_guard == nullptr ? Result<void>() : open_guard->check_();
}

}  // namespace lignum
