cmake_minimum_required(VERSION 3.25)
project(lignum VERSION 1.0.0 LANGUAGES CXX DESCRIPTION "A durable, replicated log system")

# clang-19 on libstdc++: g++ 12 destroys temporaries inside `co_await` expressions twice.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 13)
  message(FATAL_ERROR
    "g++ ${CMAKE_CXX_COMPILER_VERSION} miscompiles temporaries inside co_await; "
    "use clang-19 (./dev setup installs it, the presets choose it) or g++ 13 or newer")
endif()

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)

option(LIGNUM_WERROR "Warnings are errors" OFF)
option(LIGNUM_TESTS "Build the tests" ON)
option(LIGNUM_FUZZ "Build the libFuzzer targets (clang)" OFF)
set(LIGNUM_SANITIZE "" CACHE STRING "Sanitizers: address,undefined or thread")
option(LIGNUM_MUTANTS "Patch in the deliberate bugs of jepsen/mutants; for testing only" OFF)
option(LIGNUM_PCH "Parse the large headers of others once, not in every file (clang)" OFF)
option(LIGNUM_UNITY "Compile several sources of a library at once" OFF)
option(LIGNUM_COVERAGE "Count what is run, for llvm-cov" OFF)
option(LIGNUM_STATIC "Build only logd and logctl, as static programs; set by the dist presets" OFF)

find_package(Threads REQUIRED)
if(LIGNUM_STATIC)
  include(server/deploy/static_libraries.cmake)
else()
  find_package(Boost 1.81 REQUIRED COMPONENTS json)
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
  -pthread
  -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wswitch-enum -Wnon-virtual-dtor -Wold-style-cast
  $<$<CXX_COMPILER_ID:Clang>:-Wthread-safety>
  # Options are given by designated initializers, which leave the others at their defaults.
  $<$<CXX_COMPILER_ID:Clang>:-Wno-missing-designated-field-initializers>
  $<$<BOOL:${LIGNUM_WERROR}>:-Werror>)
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
# In the fuzz preset, only the libraries are instrumented for coverage.
set(lignum_library_options "")
set(lignum_front_end_options "")
set(lignum_test_options "")
set(lignum_stress_options "")
if(LIGNUM_FUZZ)
  list(APPEND lignum_library_options -fsanitize=fuzzer-no-link)
endif()
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  target_compile_options(lignum_flags INTERFACE
    -D_GLIBCXX_ASSERTIONS -fstack-protector-strong -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
  target_link_options(lignum_flags INTERFACE -Wl,-z,relro,-z,now)
else()
  # Test code compiles twice as fast without optimization. Stress tests stay optimized, because
  # they would otherwise run up to ten times as long.
  list(APPEND lignum_test_options -O0)
  list(APPEND lignum_front_end_options -O0)
endif()

# Third-party headers take half of the time of an unoptimized compilation. Only development builds
# precompile them; the release and tsan presets verify that files compile without that.
function(lignum_precompile name)
  cmake_parse_arguments(ARG "" "" "HEADERS;LIBRARIES;OPTIONS" ${ARGN})
  file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/${name}.cc CONTENT "")
  add_library(${name} OBJECT ${CMAKE_BINARY_DIR}/${name}.cc)
  target_link_libraries(${name} PRIVATE lignum_flags ${ARG_LIBRARIES})
  target_precompile_headers(${name} PRIVATE ${ARG_HEADERS})
  target_compile_options(${name} PRIVATE ${ARG_OPTIONS} "SHELL:-Xclang -fno-pch-timestamp")
endfunction()
if(LIGNUM_PCH)
  # CMake also includes the header itself, by an absolute path: ccache would then find nothing that
  # another checkout has compiled.
  set(CMAKE_CXX_COMPILE_OPTIONS_USE_PCH -include-pch <PCH_FILE>)
  set(std_headers
    <algorithm> <array> <charconv> <chrono> <condition_variable> <cstddef> <cstdint> <deque>
    <expected> <filesystem> <functional> <iostream> <limits> <map> <memory> <mutex> <optional>
    <random> <ranges> <set> <span> <sstream> <string> <string_view> <thread> <tuple>
    <unordered_map> <utility> <variant> <vector>)
  set(library_headers ${std_headers} <fmt/format.h> <google/protobuf/message.h>
    <google/protobuf/generated_message_util.h> <google/protobuf/repeated_ptr_field.h>)
  lignum_precompile(lignum_pch HEADERS ${library_headers}
    LIBRARIES Threads::Threads OPTIONS ${lignum_library_options})
  lignum_precompile(lignum_front_end_pch HEADERS ${library_headers}
    LIBRARIES Threads::Threads OPTIONS ${lignum_library_options} ${lignum_front_end_options})
endif()

# A static library. Sources are listed explicitly, so that the link graph is the include graph.
# Unity builds compile several sources as one, so file-local names must be unique within a library.
# FRONT_END: command lines, HTTP, Kafka and process setup, where the simulator spends little time.
# Development builds compile them without optimization, in less than half the time.
function(lignum_library name)
  cmake_parse_arguments(ARG "FRONT_END" "" "SOURCES;PUBLIC;PRIVATE" ${ARGN})
  add_library(${name} STATIC ${ARG_SOURCES})
  target_link_libraries(${name} PUBLIC lignum_flags ${ARG_PUBLIC} PRIVATE ${ARG_PRIVATE})
  set_target_properties(${name} PROPERTIES UNITY_BUILD ${LIGNUM_UNITY} UNITY_BUILD_BATCH_SIZE 24)
  target_compile_options(${name} PRIVATE ${lignum_library_options})
  set(pch lignum_pch)
  if(ARG_FRONT_END)
    target_compile_options(${name} PRIVATE ${lignum_front_end_options})
    set(pch lignum_front_end_pch)
  endif()
  if(LIGNUM_PCH)
    target_precompile_headers(${name} REUSE_FROM ${pch})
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
# SEPARATE: sources that are compiled on their own, because their file-local names collide.
function(lignum_test name)
  cmake_parse_arguments(ARG "" "" "SOURCES;SEPARATE;LIBRARIES;LABELS" ${ARGN})
  if(unit IN_LIST ARG_LABELS AND lignum_core_directory)
    list(APPEND ARG_LABELS core)
  endif()
  add_executable(${name} ${ARG_SOURCES} ${ARG_SEPARATE})
  set_target_properties(${name} PROPERTIES UNITY_BUILD ${LIGNUM_UNITY} UNITY_BUILD_BATCH_SIZE 0)
  set_source_files_properties(${ARG_SEPARATE} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
  target_link_libraries(${name} PRIVATE lignum_flags ${ARG_LIBRARIES} lignum_test_main)
  set(kind test)
  if(stress IN_LIST ARG_LABELS)
    set(kind stress)
  endif()
  target_compile_options(${name} PRIVATE ${lignum_${kind}_options})
  if(LIGNUM_PCH)
    target_precompile_headers(${name} REUSE_FROM lignum_${kind}_pch)
  endif()
  set(seconds 300)
  if(LIGNUM_SANITIZE)
    set(seconds 1200)
  endif()
  gtest_discover_tests(${name} DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60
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
    foreach(kind test stress)
      lignum_precompile(lignum_${kind}_pch HEADERS ${std_headers} <fmt/format.h> <gtest/gtest.h>
        <gmock/gmock.h> LIBRARIES GTest::gmock OPTIONS ${lignum_${kind}_options} -fPIE)
      # As an executable, which is what uses it.
      set_target_properties(lignum_${kind}_pch PROPERTIES POSITION_INDEPENDENT_CODE OFF)
    endforeach()
  endif()
  add_subdirectory(tests)
endif()
if(LIGNUM_MUTANTS)
  add_subdirectory(jepsen/mutants)
endif()
