# The precompiled headers of ./dev lint, which checks each source alone. The builds have none, because
# their few large units would not repay the cost.
#
# The product and the tests have two headers each. One has only third-party headers. The other adds
# the core of the server, about 17,000 lines that nearly every file above it includes anyway.

function(lignum_precompile name)
  file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/${name}.cc CONTENT "")
  add_library(${name} OBJECT EXCLUDE_FROM_ALL ${CMAKE_BINARY_DIR}/${name}.cc)
  target_link_libraries(${name} PRIVATE lignum_flags fmt::fmt)
  target_precompile_headers(${name} PRIVATE ${ARGN})
  target_compile_options(${name} PRIVATE "SHELL:-Xclang -fno-pch-timestamp")
endfunction()

# CMake would also include the header itself.
set(CMAKE_CXX_COMPILE_OPTIONS_USE_PCH -include-pch <PCH_FILE>)
# CMake would declare it a system header, which turns off the warnings in our own headers.
set(CMAKE_PCH_PROLOGUE "")

block()
  set(standard
    <algorithm> <array> <charconv> <chrono> <condition_variable> <cstddef> <cstdint> <deque>
    <expected> <filesystem> <functional> <iostream> <limits> <map> <memory> <mutex> <optional>
    <random> <ranges> <set> <span> <sstream> <string> <string_view> <thread> <tuple>
    <unordered_map> <utility> <variant> <vector> <fmt/format.h>)
  set(protobuf <google/protobuf/message.h> <google/protobuf/generated_message_util.h>
    <google/protobuf/repeated_ptr_field.h>)
  set(gtest <gtest/gtest.h> <gmock/gmock.h>)
  set(core [["net/client/client.h"]] [["server/group/data/data_group.h"]]
    [["server/group/host/group_host.h"]] [["server/group/meta/meta_group.h"]]
    [["server/service/dispatch.h"]])
  lignum_precompile(lignum_product_pch ${standard} ${protobuf})
  lignum_precompile(lignum_test_pch ${standard} ${gtest})
  lignum_precompile(lignum_server_product_pch ${standard} ${protobuf} ${core})
  lignum_precompile(lignum_server_test_pch ${standard} ${gtest} ${core}
    [["tests/server/sim_cluster.h"]])
  foreach(name product test)
    target_link_libraries(lignum_server_${name}_pch PRIVATE lignum_schema)
  endforeach()
  # A header must be compiled with the macros of the sources that use it.
  find_package(GTest REQUIRED)
  foreach(name test server_test)
    target_link_libraries(lignum_${name}_pch PRIVATE GTest::gmock)
  endforeach()
endblock()

function(lignum_use_precompiled_header name kind)
  if(NOT kind STREQUAL "test")
    set(kind product)
  endif()
  get_target_property(linked ${name} LINK_LIBRARIES)
  if("${name};${linked};" MATCHES "lignum_(group|service|app|simulator|jepsen);")
    target_precompile_headers(${name} REUSE_FROM lignum_server_${kind}_pch)
  else()
    target_precompile_headers(${name} REUSE_FROM lignum_${kind}_pch)
  endif()
endfunction()
