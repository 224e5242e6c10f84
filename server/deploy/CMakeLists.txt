# The parts of `./dev dist` that are compiled. package.sh builds the packages.
add_library(lignum_static_runtime OBJECT static_runtime.cc)
target_link_libraries(lignum_static_runtime PUBLIC lignum_flags lignum_base OpenSSL::Crypto)
target_link_options(lignum_static_runtime INTERFACE LINKER:--wrap=getaddrinfo)

if(LIGNUM_STATIC)
  foreach(program logd logctl)
    target_link_libraries(${program} PRIVATE lignum_static_runtime)
    # used_libraries.sh reads the link map.
    target_link_options(${program} PRIVATE
      LINKER:--gc-sections,--build-id,-Map=${PROJECT_BINARY_DIR}/${program}.map)
  endforeach()
endif()
