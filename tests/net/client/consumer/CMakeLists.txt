# A program of somebody else: knows only what find_package(lignum) gives.
cmake_minimum_required(VERSION 3.25)
project(consumer LANGUAGES CXX)
find_package(lignum 0.1 REQUIRED)
add_executable(consumer main.cc)
target_link_libraries(consumer PRIVATE lignum::client)

add_executable(logging logging.cc)
target_link_libraries(logging PRIVATE lignum::client)

# The library does not need spdlog: only a program that uses it does.
find_package(spdlog REQUIRED)
add_executable(spdlog_logging spdlog_logging.cc)
target_link_libraries(spdlog_logging PRIVATE lignum::client spdlog::spdlog)
