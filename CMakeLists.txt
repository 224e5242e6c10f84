cmake_minimum_required(VERSION 4.4)
project(lignum VERSION 1.2.0 LANGUAGES CXX DESCRIPTION "A durable, replicated log system")
# The version that the programs print. Only the commit of a release lacks the suffix.
set(LIGNUM_VERSION ${PROJECT_VERSION}-dev CACHE INTERNAL "")

# The presets use GCC. Those for sanitizers, coverage, lint and cross-compiling use clang.
if((CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16)
   OR (CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 22))
  message(FATAL_ERROR "Lignum needs GCC 16 or clang 22, but ${CMAKE_CXX_COMPILER} is "
    "${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}; run ./dev setup")
endif()

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
# There are no modules, and scanning for them would preprocess every source twice.
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)

option(LIGNUM_WERROR "Warnings are errors" OFF)
option(LIGNUM_TESTS "Build the tests" ON)
option(LIGNUM_FUZZ "Build the libFuzzer targets (clang)" OFF)
set(LIGNUM_SANITIZE "" CACHE STRING "Sanitizers: address,undefined or thread")
option(LIGNUM_MUTANTS "Patch in the deliberate bugs of jepsen/mutants; for testing only" OFF)
option(LIGNUM_PCH "Parse widely used headers once, not in every file" OFF)
option(LIGNUM_UNITY "Compile several sources of a library at once" OFF)
set(LIGNUM_EDITED "" CACHE STRING "Sources to take out of their unity batches; set by ./dev")
option(LIGNUM_COVERAGE "Count what is run, for llvm-cov" OFF)
option(LIGNUM_STATIC "Build only logd and logctl, as static programs; set by the dist presets" OFF)

find_package(Threads REQUIRED)
if(LIGNUM_STATIC)
  include(server/deploy/static_libraries.cmake)
else()
  find_package(Boost 1.81 CONFIG REQUIRED COMPONENTS json)
  find_package(Protobuf REQUIRED)
  find_package(leveldb REQUIRED)
  find_package(CLI11 REQUIRED)
  find_package(fmt REQUIRED)
  find_package(spdlog REQUIRED)
  find_package(tomlplusplus REQUIRED)
  find_package(ZLIB REQUIRED)
  find_package(OpenSSL 3.0 REQUIRED)
  find_package(PkgConfig REQUIRED)
  pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
  pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
  pkg_check_modules(SNAPPY IMPORTED_TARGET snappy)
  pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)
  pkg_check_modules(ISAL REQUIRED IMPORTED_TARGET libisal)
  pkg_check_modules(RE2 REQUIRED IMPORTED_TARGET re2)
  pkg_check_modules(UTF8PROC REQUIRED IMPORTED_TARGET libutf8proc)
  pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-cpp)
  # Debian's cctz has neither a CMake package nor a pkg-config file.
  find_library(CCTZ_LIBRARY cctz REQUIRED)
  pkg_check_modules(CURL REQUIRED IMPORTED_TARGET libcurl>=7.88)
  pkg_check_modules(CJOSE REQUIRED IMPORTED_TARGET cjose>=0.6.2)
  pkg_check_modules(SYSTEMD REQUIRED IMPORTED_TARGET libsystemd)
endif()

# Compile options shared by every target.
add_library(lignum_flags INTERFACE)
target_include_directories(lignum_flags INTERFACE
  $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}> $<INSTALL_INTERFACE:include/lignum>)
target_compile_options(lignum_flags INTERFACE
  # Set globally, because a precompiled header requires identical compile options.
  -pthread -fPIC
  # Keeps the path of the checkout out of __FILE__, so that ccache can serve other checkouts.
  -fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=
  -Wall -Wextra -Wpedantic -Wconversion -Wswitch-enum -Wnon-virtual-dtor -Wold-style-cast
  $<$<BOOL:${LIGNUM_WERROR}>:-Werror>)
# Options are given by designated initializers, which leave the other fields at their defaults.
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  target_compile_options(lignum_flags INTERFACE
    -Wshadow -Wthread-safety -Wno-missing-designated-field-initializers
    # Google Benchmark's macros use __COUNTER__.
    -Wno-c2y-extensions)
else()
  # GCC's -Wshadow also objects to a parameter of a constructor or a lambda that is named like the
  # value it receives.
  target_compile_options(lignum_flags INTERFACE -Wno-missing-field-initializers
    # These come from the optimizer, which reports paths of the standard library that cannot run.
    -Wno-array-bounds -Wno-free-nonheap-object -Wno-maybe-uninitialized -Wno-stringop-overflow
    -Wno-stringop-overread
    # GoogleTest's assertions contain an `else`, so every one of them after an `if` is reported.
    -Wno-dangling-else
    # In a unity build, every source looks like a header.
    -Wno-subobject-linkage)
endif()
if(NOT CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  # On arm64, char is unsigned by default.
  target_compile_options(lignum_flags INTERFACE -fsigned-char)
endif()
if(LIGNUM_SANITIZE)
  target_compile_options(lignum_flags INTERFACE
    -fsanitize=${LIGNUM_SANITIZE} -fno-sanitize-recover=all -fno-omit-frame-pointer)
  target_link_options(lignum_flags INTERFACE -fsanitize=${LIGNUM_SANITIZE})
  if(LIGNUM_SANITIZE MATCHES "undefined")
    # The vptr check opens a pipe, so it reports false errors when a test exhausts descriptors.
    # A null dereference crashes anyway, and the null check costs a tenth of the compile time.
    target_compile_options(lignum_flags INTERFACE -fno-sanitize=vptr,null)
  endif()
  if(LIGNUM_SANITIZE MATCHES "thread")
    # Asio's fences are invisible to ThreadSanitizer.
    target_compile_definitions(lignum_flags INTERFACE BOOST_ASIO_DISABLE_FENCED_BLOCK)
  endif()
endif()
if(LIGNUM_COVERAGE)
  # Use source-based coverage: in object code, every call has an extra branch for exceptions.
  target_compile_options(lignum_flags INTERFACE -fprofile-instr-generate -fcoverage-mapping)
  target_compile_definitions(lignum_flags INTERFACE LIGNUM_COVERAGE)
  target_link_options(lignum_flags INTERFACE -fprofile-instr-generate)
endif()
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  target_compile_options(lignum_flags INTERFACE
    -D_GLIBCXX_ASSERTIONS -fstack-protector-strong -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
  target_link_options(lignum_flags INTERFACE -Wl,-z,relro,-z,now)
endif()

# Unoptimized code compiles in about half the time, so all presets but `release` optimize only where
# the tests spend their time. Each target is compiled as one of four kinds:
#
#   library    optimized
#   front_end  not optimized: command lines, protocols, process setup and other cold code
#   test       not optimized, with GoogleTest
#   stress     optimized, with GoogleTest: tests that would otherwise run ten times as long
if(NOT CMAKE_BUILD_TYPE STREQUAL "Release")
  set(lignum_front_end_options -O0)
  set(lignum_test_options -O0)
endif()
if(LIGNUM_FUZZ)
  list(APPEND lignum_library_options -fsanitize=fuzzer-no-link)
  list(APPEND lignum_front_end_options -fsanitize=fuzzer-no-link)
endif()

# Each kind has two precompiled headers. One has only third-party headers. The other adds the core
# of the server, about 17,000 lines that nearly every file above it includes anyway. The release and
# tsan presets verify that files compile without them.
function(lignum_precompile name kind)
  file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/${name}.cc CONTENT "")
  add_library(${name} OBJECT EXCLUDE_FROM_ALL ${CMAKE_BINARY_DIR}/${name}.cc)
  target_link_libraries(${name} PRIVATE lignum_flags fmt::fmt)
  target_precompile_headers(${name} PRIVATE ${ARGN})
  target_compile_options(${name} PRIVATE ${lignum_${kind}_options}
    "$<$<CXX_COMPILER_ID:Clang>:SHELL:-Xclang -fno-pch-timestamp>")
  set_target_properties(${name} PROPERTIES
    CXX_COMPILER_LAUNCHER "${PROJECT_SOURCE_DIR}/tests/support/precompile.sh;${PROJECT_SOURCE_DIR}")
endfunction()
if(LIGNUM_PCH)
  if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
    # CMake also includes the header itself, by an absolute path: ccache would then find nothing
    # that another checkout has compiled.
    set(CMAKE_CXX_COMPILE_OPTIONS_USE_PCH -include-pch <PCH_FILE>)
  else()
    # Without this, ccache passes every file that uses the header to the compiler.
    list(APPEND CMAKE_CXX_COMPILE_OPTIONS_USE_PCH -fpch-preprocess)
  endif()
  # CMake would declare it a system header, which turns off the warnings in our own headers.
  set(CMAKE_PCH_PROLOGUE "")
  foreach(kind library front_end test stress)
    set(headers
      <algorithm> <array> <charconv> <chrono> <condition_variable> <cstddef> <cstdint> <deque>
      <expected> <filesystem> <functional> <iostream> <limits> <map> <memory> <mutex> <optional>
      <random> <ranges> <set> <span> <sstream> <string> <string_view> <thread> <tuple>
      <unordered_map> <utility> <variant> <vector> <fmt/format.h>)
    set(server_headers [["net/client/client.h"]] [["server/group/data/data_group.h"]]
      [["server/group/host/group_host.h"]] [["server/group/meta/meta_group.h"]]
      [["server/service/dispatch.h"]])
    if(kind MATCHES "test|stress")
      list(APPEND headers <gtest/gtest.h> <gmock/gmock.h>)
      list(APPEND server_headers [["tests/server/sim_cluster.h"]])
    else()
      list(APPEND headers <google/protobuf/message.h> <google/protobuf/generated_message_util.h>
        <google/protobuf/repeated_ptr_field.h>)
    endif()
    lignum_precompile(lignum_${kind}_pch ${kind} ${headers})
    lignum_precompile(lignum_server_${kind}_pch ${kind} ${headers} ${server_headers})
    target_link_libraries(lignum_server_${kind}_pch PRIVATE lignum_schema lignum_wire_schema)
  endforeach()
endif()

# The linker keeps the first copy of an inline function or a template that it sees. If that came
# from unoptimized code, the optimized libraries would call it too, and a simulated cluster would
# take half as long again. This function therefore links all of them before the program's objects.
function(lignum_link_optimized_first name)
  set(pending ${name})
  set(seen "")
  while(pending)
    list(POP_FRONT pending library)
    if(library IN_LIST seen OR NOT TARGET ${library})
      continue()
    endif()
    list(APPEND seen ${library})
    get_property(linked TARGET ${library} PROPERTY LINK_LIBRARIES)
    list(APPEND pending ${linked})
    get_property(kind TARGET ${library} PROPERTY LIGNUM_KIND)
    if(kind STREQUAL "library")
      target_link_options(${name} PRIVATE
        LINKER:--whole-archive,$<TARGET_FILE:${library}>,--no-whole-archive)
    endif()
  endwhile()
endfunction()

# Gives a target the options and the precompiled header of its kind. Link its libraries first.
function(lignum_compile_as name kind)
  target_link_libraries(${name} PRIVATE lignum_flags)
  target_compile_options(${name} PRIVATE ${lignum_${kind}_options})
  set_target_properties(${name} PROPERTIES LIGNUM_KIND ${kind})
  get_target_property(type ${name} TYPE)
  if(type STREQUAL "EXECUTABLE" AND NOT CMAKE_BUILD_TYPE STREQUAL "Release")
    lignum_link_optimized_first(${name})
  endif()
  if(NOT LIGNUM_PCH)
    return()
  endif()
  # GCC rejects the header unless fmt's macros are defined as they were when it was compiled.
  target_link_libraries(${name} PRIVATE fmt::fmt)
  # Targets that do not use the core of the server must not be rebuilt when its headers change.
  get_target_property(linked ${name} LINK_LIBRARIES)
  if("${name};${linked};" MATCHES "lignum_(group|service|kafka|http|app|simulator|runs);")
    target_precompile_headers(${name} REUSE_FROM lignum_server_${kind}_pch)
  else()
    target_precompile_headers(${name} REUSE_FROM lignum_${kind}_pch)
  endif()
endfunction()

# Compiles the given sources of a target in unity batches of `size`, so their file-local names must
# be unique. An edited source is compiled alone, in a third of the time of its batch. It keeps its
# place in the count, so that the other batches do not change.
function(lignum_unity name size)
  set_target_properties(${name} PROPERTIES UNITY_BUILD ${LIGNUM_UNITY} UNITY_BUILD_MODE GROUP)
  set(count 0)
  foreach(source ${ARGN})
    math(EXPR batch "${count} / ${size}")
    math(EXPR count "${count} + 1")
    cmake_path(ABSOLUTE_PATH source OUTPUT_VARIABLE path)
    cmake_path(RELATIVE_PATH path BASE_DIRECTORY ${PROJECT_SOURCE_DIR})
    if(NOT path IN_LIST LIGNUM_EDITED)
      set_source_files_properties(${source} PROPERTIES UNITY_GROUP ${batch})
    endif()
  endforeach()
endfunction()

# A static library. Sources are listed explicitly, so that the link graph is the include graph.
# FRONT_END selects that kind.
function(lignum_library name)
  cmake_parse_arguments(ARG "FRONT_END" "" "SOURCES;PUBLIC;PRIVATE" ${ARGN})
  add_library(${name} STATIC ${ARG_SOURCES})
  target_link_libraries(${name} PUBLIC lignum_flags ${ARG_PUBLIC} PRIVATE ${ARG_PRIVATE})
  lignum_unity(${name} 32 ${ARG_SOURCES})
  if(ARG_FRONT_END)
    lignum_compile_as(${name} front_end)
  else()
    lignum_compile_as(${name} library)
  endif()
endfunction()

# Adds a test to the targets `unit_tests`, `threads_tests`..., which build the tests of one label.
function(lignum_labelled name)
  foreach(label ${ARGN})
    if(NOT TARGET ${label}_tests)
      add_custom_target(${label}_tests)
    endif()
    add_dependencies(${label}_tests ${name})
  endforeach()
endfunction()

# A GoogleTest executable, compiled as one unit in unity builds.
function(lignum_test name)
  cmake_parse_arguments(ARG "" "" "SOURCES;LIBRARIES;LABELS" ${ARGN})
  add_executable(${name} ${ARG_SOURCES})
  target_link_libraries(${name} PRIVATE ${ARG_LIBRARIES} lignum_test_main)
  lignum_unity(${name} 1000 ${ARG_SOURCES})
  # A sanitizer doubles the cost of optimizing, and those builds are usually run only once.
  if(stress IN_LIST ARG_LABELS AND NOT LIGNUM_SANITIZE)
    lignum_compile_as(${name} stress)
  else()
    lignum_compile_as(${name} test)
  endif()
  set(seconds 300)
  if(LIGNUM_SANITIZE)
    set(seconds 1200)
  endif()
  gtest_discover_tests(${name} DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60 NO_PRETTY_VALUES
    PROPERTIES TIMEOUT ${seconds})
  # gtest_discover_tests would keep only the first of several labels.
  set(labels ${CMAKE_CURRENT_BINARY_DIR}/${name}_labels.cmake)
  file(CONFIGURE OUTPUT ${labels} @ONLY CONTENT
    "if(@name@_TESTS)
  set_tests_properties(\${@name@_TESTS} PROPERTIES LABELS \"@ARG_LABELS@\")
endif()
")
  set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${labels})
  lignum_labelled(${name} ${ARG_LABELS})
endfunction()

add_subdirectory(raft)
add_subdirectory(storage)
add_subdirectory(net)
add_subdirectory(server)
add_subdirectory(cli)
if(NOT LIGNUM_STATIC)
  add_subdirectory(jepsen)
endif()
add_subdirectory(server/deploy)
if(LIGNUM_TESTS)
  enable_testing()
  find_package(GTest REQUIRED)
  include(GoogleTest)
  if(LIGNUM_PCH)
    foreach(name test stress server_test server_stress)
      target_link_libraries(lignum_${name}_pch PRIVATE GTest::gmock)
    endforeach()
  endif()
  add_subdirectory(tests)
endif()
if(LIGNUM_MUTANTS)
  add_subdirectory(jepsen/mutants)
endif()
