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
option(LIGNUM_PCH "Parse widely used headers once, not in every file; for ./dev lint" OFF)
option(LIGNUM_UNITY "Compile the sources of a target together" OFF)
set(LIGNUM_UNITY_SOURCES 24 CACHE STRING "The most sources in one unit, or 0; set by ./dev")
set(LIGNUM_EDITED "" CACHE STRING "Sources to compile alone in a unity build; set by ./dev")
set(LIGNUM_COLD_FLAGS "" CACHE STRING "Further compiler flags for front ends and tests")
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
  # ccache makes that path relative to the build directory.
  -fmacro-prefix-map=${PROJECT_SOURCE_DIR}/= -fmacro-prefix-map=../../=
  -Wall -Wextra -Wpedantic -Wconversion -Wswitch-enum -Wnon-virtual-dtor -Wold-style-cast
  $<$<BOOL:${LIGNUM_WERROR}>:-Werror>)
# Options are given by designated initializers, which leave the other fields at their defaults.
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  target_compile_options(lignum_flags INTERFACE
    -Wthread-safety -Wno-missing-designated-field-initializers
    # ./dev lint checks this for each source. In a unity build, it would report the names of others.
    $<$<NOT:$<BOOL:${LIGNUM_UNITY}>>:-Wshadow>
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
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND LIGNUM_UNITY AND LIGNUM_UNITY_SOURCES EQUAL 0)
  # GCC's garbage collector takes 7 % of the time, and saves only a fifth of the memory.
  target_compile_options(lignum_flags INTERFACE --param=ggc-min-heapsize=4194304)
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

# Each target is compiled as one of three kinds (docs/design/0051-build-times.md):
#
#   library    with the flags of the preset: the code in which the tests spend their time
#   front_end  also with LIGNUM_COLD_FLAGS: command lines, process setup and other cold code
#   test       likewise, with GoogleTest
#
# Some libraries are used too much to stay unoptimized, but too little to repay -O1. They are cold
# only for GCC, because Clang has no level in between.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  set(LIGNUM_WARM front_end)
else()
  set(LIGNUM_WARM library)
endif()
separate_arguments(lignum_front_end_options UNIX_COMMAND "${LIGNUM_COLD_FLAGS}")
set(lignum_test_options ${lignum_front_end_options})
if(LIGNUM_FUZZ)
  list(APPEND lignum_library_options -fsanitize=fuzzer-no-link)
  list(APPEND lignum_front_end_options -fsanitize=fuzzer-no-link)
endif()

if(LIGNUM_PCH)
  include(tests/tidy/precompiled_headers.cmake)
endif()

# The linker keeps the first copy of an inline function or a template that it sees. If that came
# from cold code, the optimized libraries would call it too, and a simulated cluster would be
# slower. This function therefore links all of them before the program's objects.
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

# Compiles a target as the given kind. Link its libraries first.
function(lignum_compile_as name kind)
  target_link_libraries(${name} PRIVATE lignum_flags fmt::fmt)
  target_compile_options(${name} PRIVATE ${lignum_${kind}_options})
  set_target_properties(${name} PROPERTIES LIGNUM_KIND ${kind})
  set_property(GLOBAL APPEND PROPERTY LIGNUM_TARGETS ${name})
  get_target_property(type ${name} TYPE)
  if(type STREQUAL "EXECUTABLE" AND LIGNUM_COLD_FLAGS)
    lignum_link_optimized_first(${name})
  endif()
  if(LIGNUM_PCH)
    lignum_use_precompiled_header(${name} ${kind})
  endif()
endfunction()

# Compiles the sources of a target as one translation unit, or in batches of LIGNUM_UNITY_SOURCES, so
# that headers are parsed and templates instantiated less often. Their file-local names must be
# unique. An edited source is compiled alone, but keeps its place in the count, so that the other
# batches do not change.
function(lignum_unity name)
  set_target_properties(${name} PROPERTIES
    UNITY_BUILD ON UNITY_BUILD_MODE GROUP UNITY_BUILD_RELOCATABLE ON)
  get_target_property(directory ${name} SOURCE_DIR)
  get_target_property(sources ${name} SOURCES)
  set(batch 0)
  set(count 0)
  foreach(source IN LISTS sources)
    if(LIGNUM_UNITY_SOURCES)
      math(EXPR batch "${count} / ${LIGNUM_UNITY_SOURCES}")
      math(EXPR count "${count} + 1")
    endif()
    cmake_path(ABSOLUTE_PATH source BASE_DIRECTORY ${directory})
    cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${PROJECT_SOURCE_DIR} OUTPUT_VARIABLE path)
    if(NOT path IN_LIST LIGNUM_EDITED)
      set_property(SOURCE ${source} TARGET_DIRECTORY ${name} PROPERTY UNITY_GROUP ${batch})
    endif()
  endforeach()
endfunction()

# A static library. Its KIND is `library` by default.
function(lignum_library name)
  cmake_parse_arguments(ARG "" "KIND" "SOURCES;PUBLIC;PRIVATE" ${ARGN})
  if(NOT ARG_KIND)
    set(ARG_KIND library)
  endif()
  add_library(${name} STATIC ${ARG_SOURCES})
  target_link_libraries(${name} PUBLIC lignum_flags fmt::fmt ${ARG_PUBLIC} PRIVATE ${ARG_PRIVATE})
  lignum_compile_as(${name} ${ARG_KIND})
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
# ./dev builds this along with `all`, also in the presets without tests (tests/cpp_test.cmake).
add_custom_target(slow_programs)
if(LIGNUM_TESTS)
  enable_testing()
  find_package(GTest REQUIRED)
  add_subdirectory(tests)
endif()
if(LIGNUM_UNITY)
  # This comes last, because several directories add sources to the same test program.
  get_property(targets GLOBAL PROPERTY LIGNUM_TARGETS)
  foreach(name IN LISTS targets)
    lignum_unity(${name})
  endforeach()
endif()
if(LIGNUM_MUTANTS)
  add_subdirectory(jepsen/mutants)
endif()
