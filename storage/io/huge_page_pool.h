#pragma once

// Physically contiguous memory for direct writes.
//
// A direct write hands the disk one scatter-gather element for each contiguous piece of its buffer,
// which on the heap is usually a 4 KiB page. Some virtual disks process the elements one by one,
// and then need twice as long as for the same bytes from a huge page
// (docs/design/0055-append-latency.md).

#include <cstddef>

#include "storage/io/file.h"

namespace lignum::storage {

// The size of a transparent huge page on x86-64, and on ARM64 with 4 KiB pages.
inline constexpr std::size_t kHugePageBytes = std::size_t{2} << 20;
// The size of the process's pool. Each page becomes resident at its first use, and stays so.
inline constexpr std::size_t kHugePagePoolBytes = 4 * kHugePageBytes;

// Returns an uninitialized buffer of `bytes`, rounded up to a power of two of at least 32 KiB. If
// it exceeds a huge page, or the pool has no room, it comes from the heap. That affects only the
// speed of writes, as does a kernel without transparent huge pages, so deterministic code may call
// this. Thread-safe, and any thread may destroy the buffer.
[[nodiscard]] AlignedBuffer huge_page_buffer(std::size_t bytes);

// Returns the total size of the buffers that currently occupy the pool. Thread-safe.
[[nodiscard]] std::size_t huge_page_bytes_in_use();

}  // namespace lignum::storage
