#pragma once

// Implementations of storage::File that cannot be written.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"

namespace lignum::columns {

// A file whose methods for writing fail with kUnsupported.
class ReadOnlyFile : public storage::File {
 public:
  Result<void> write_at(std::uint64_t /*position*/, Bytes /*data*/) final { return refuse(); }
  Result<void> sync() final { return refuse(); }
  Result<void> resize(std::uint64_t /*bytes*/) final { return refuse(); }
  [[nodiscard]] bool direct() const override { return false; }

 private:
  static Result<void> refuse() { return fail(Errc::kUnsupported, "a column file is read-only"); }
};

// A file in memory, such as the column file of the active segment. Thread-safe.
class MemoryFile final : public ReadOnlyFile {
 public:
  explicit MemoryFile(Payload content) : content_(std::move(content)) {}

  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    const Bytes rest = content_.bytes().subspan(std::min<std::uint64_t>(position, content_.size()));
    const std::size_t count = std::min(rest.size(), out.size());
    std::copy_n(rest.data(), count, out.data());
    return count;
  }
  Result<std::uint64_t> size() const override { return content_.size(); }

 private:
  const Payload content_;
};

}  // namespace lignum::columns
