# An external project that uses only what find_package(lignum) provides.
cmake_minimum_required(VERSION 4.4)
project(consumer LANGUAGES CXX)
find_package(lignum 1.0 REQUIRED)
add_executable(consumer main.cc)
target_link_libraries(consumer PRIVATE lignum::client)

add_executable(logging logging.cc)
target_link_libraries(logging PRIVATE lignum::client)

# The library does not depend on spdlog; only programs that use the sink do.
find_package(spdlog REQUIRED)
add_executable(spdlog_logging spdlog_logging.cc)
target_link_libraries(spdlog_logging PRIVATE lignum::client spdlog::spdlog)
