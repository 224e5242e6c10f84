#pragma once

// CopyableFunction and MoveOnlyFunction, which replace std::function and std::move_only_function
// everywhere except in the client library's public headers. The standard's wrappers make the
// compiler generate about ten functions for each lambda, and these one or two.
//
// They allocate in the same cases as libstdc++'s wrappers. Calling an empty one throws
// std::bad_function_call. A std::function that is made from an empty one is not empty, so test for
// that first.

#include <array>
#include <cstddef>
#include <cstdint>
#include <new>
#include <type_traits>
#include <utility>

namespace lignum {

template <class Signature, class Storage>
class BasicFunction;

// Owns a callable, or nothing. It does not depend on the signature, so it is compiled only once.
// A moved-from object is empty.
class MovableStorage {
 public:
  MovableStorage() = default;
  MovableStorage(MovableStorage&& other) noexcept;
  MovableStorage& operator=(MovableStorage&& other) noexcept;
  ~MovableStorage() {
    if (manage_ != nullptr) manage_(Operation::kDestroy, &bytes_, nullptr);
  }

 private:
  friend class CopyableStorage;
  template <class Signature, class Storage>
  friend class BasicFunction;

  // kMove also destroys the source.
  enum class Operation : std::uint8_t { kCopy, kMove, kDestroy };
  using AnyInvoker = void (*)();
  using Bytes = std::array<std::byte, 3 * sizeof(void*)>;

  // Whether bytes_ holds an F itself, instead of a pointer to it.
  template <class F>
  static constexpr bool kIsInline = sizeof(F) <= sizeof(Bytes) && alignof(F) <= alignof(void*) &&
                                    std::is_nothrow_move_constructible_v<F>;

  [[nodiscard]] AnyInvoker invoker() const {
    if (invoke_ == nullptr) throw_empty();
    return invoke_;
  }
  [[noreturn]] static void throw_empty();

  // Takes the callable of `other`. This object must be empty. It is hidden so that the compiler
  // may inline it although the library is position-independent.
  [[gnu::visibility("hidden")]] void take(MovableStorage& other) noexcept;

  alignas(void*) mutable Bytes bytes_{};
  // Null if the callable is copied and moved with its bytes, and has no destructor.
  void (*manage_)(Operation, void* from, void* to) = nullptr;
  // Null if there is no callable. Only BasicFunction knows the real type.
  AnyInvoker invoke_ = nullptr;
};

class CopyableStorage : public MovableStorage {
 public:
  CopyableStorage() = default;
  CopyableStorage(const CopyableStorage& other);
  CopyableStorage(CopyableStorage&& other) = default;
  CopyableStorage& operator=(const CopyableStorage& other);
  CopyableStorage& operator=(CopyableStorage&& other) = default;
  ~CopyableStorage() = default;

 private:
  template <class Signature, class Storage>
  friend class BasicFunction;

  template <class F>
  static constexpr bool kIsInline = sizeof(F) <= 2 * sizeof(void*) &&
                                    alignof(F) <= alignof(void*) && std::is_trivially_copyable_v<F>;
};

template <class R, class... Arguments, class Storage>
class BasicFunction<R(Arguments...), Storage> {
  static constexpr bool kIsCopyable = std::is_same_v<Storage, CopyableStorage>;

 public:
  BasicFunction() = default;
  BasicFunction(std::nullptr_t) {}  // NOLINT(google-explicit-constructor)

  // The result is empty if `callable` is a null pointer or an empty wrapper.
  template <class Callable, class F = std::decay_t<Callable>>
    requires(!std::is_same_v<F, BasicFunction>) &&
            requires(F& f, Arguments... arguments) { f(static_cast<Arguments&&>(arguments)...); }
  // NOLINTNEXTLINE(google-explicit-constructor,bugprone-forwarding-reference-overload)
  BasicFunction(Callable&& callable) {
    if constexpr (std::is_pointer_v<std::remove_reference_t<Callable>> ||
                  requires { callable.operator bool(); }) {
      if (!callable) return;
    }
    if constexpr (Storage::template kIsInline<F>) {
      ::new (&storage_.bytes_) F(std::forward<Callable>(callable));
      if constexpr (!std::is_trivially_copyable_v<F>) storage_.manage_ = manage<F>;
    } else {
      ::new (&storage_.bytes_) F*(new F(std::forward<Callable>(callable)));
      storage_.manage_ = manage<F>;
    }
    storage_.invoke_ = reinterpret_cast<MovableStorage::AnyInvoker>(&invoke<F>);
  }

  explicit operator bool() const { return storage_.invoke_ != nullptr; }
  bool operator==(std::nullptr_t) const { return storage_.invoke_ == nullptr; }

  // As in the standard, only the copyable wrapper can be called if it is const.
  // NOLINTBEGIN(performance-unnecessary-value-param): they are forwarded.
  R operator()(Arguments... arguments) const
    requires kIsCopyable
  {
    return reinterpret_cast<Invoker>(storage_.invoker())(&storage_.bytes_,
                                                         std::forward<Arguments>(arguments)...);
  }
  R operator()(Arguments... arguments)
    requires(!kIsCopyable)
  {
    return reinterpret_cast<Invoker>(storage_.invoker())(&storage_.bytes_,
                                                         std::forward<Arguments>(arguments)...);
  }
  // NOLINTEND(performance-unnecessary-value-param)

 private:
  using Operation = MovableStorage::Operation;
  using Invoker = R (*)(void*, Arguments&&...);

  template <class F>
  static R invoke(void* bytes, Arguments&&... arguments) {
    F& callable =
        Storage::template kIsInline<F> ? *static_cast<F*>(bytes) : **static_cast<F**>(bytes);
    if constexpr (std::is_void_v<R>) {
      static_cast<void>(callable(std::forward<Arguments>(arguments)...));
    } else {
      return callable(std::forward<Arguments>(arguments)...);
    }
  }

  template <class F>
  static void manage(Operation operation, void* from, void* to) {
    if constexpr (Storage::template kIsInline<F>) {
      F& callable = *static_cast<F*>(from);
      if (operation == Operation::kMove) ::new (to) F(std::move(callable));
      callable.~F();  // NOLINT(bugprone-use-after-move)
    } else {
      F* callable = *static_cast<F**>(from);
      if (operation == Operation::kDestroy) {
        delete callable;
        return;
      }
      if constexpr (kIsCopyable) {
        if (operation == Operation::kCopy) callable = new F(static_cast<const F&>(*callable));
      }
      ::new (to) F*(callable);
    }
  }

  Storage storage_;
};

template <class Signature>
using CopyableFunction = BasicFunction<Signature, CopyableStorage>;

template <class Signature>
using MoveOnlyFunction = BasicFunction<Signature, MovableStorage>;

}  // namespace lignum
