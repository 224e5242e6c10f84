#pragma once

// Finds the host's bundle of trusted CA certificates. Each Linux distribution keeps it in another
// place, and a static program cannot rely on the host's OpenSSL to know where.

#include <filesystem>
#include <string>

namespace lignum::storage {

// Returns the path of the bundle, or an empty string if there is none. Only tests pass `root`.
[[nodiscard]] std::string find_ca_bundle(const std::filesystem::path& root = "/");

}  // namespace lignum::storage
