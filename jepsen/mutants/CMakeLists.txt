# Builds the product from patched copies of its sources (LIGNUM_MUTANTS). This directory must be
# added after all targets that contain a patched file.

find_program(PYTHON3 python3 REQUIRED)
set(copies ${PROJECT_BINARY_DIR}/patched)
execute_process(COMMAND ${PYTHON3} ${CMAKE_CURRENT_SOURCE_DIR}/apply.py --output ${copies}
  OUTPUT_VARIABLE patched OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
string(REPLACE "\n" ";" patched "${patched}")

# Apply the patches again whenever an input changes.
file(GLOB patches CONFIGURE_DEPENDS patches/*.txt)
list(TRANSFORM patched PREPEND ${PROJECT_SOURCE_DIR}/ OUTPUT_VARIABLE originals)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS apply.py ${patches} ${originals})

# Patched headers shadow the originals. Dependency files cannot detect a new copy, so a hash of the
# header names goes on the command line and forces a rebuild.
set(headers ${patched})
list(FILTER headers INCLUDE REGEX "\\.h$")
string(MD5 hash "${headers}")
target_include_directories(lignum_flags BEFORE INTERFACE $<BUILD_INTERFACE:${copies}>)
target_compile_definitions(lignum_flags INTERFACE LIGNUM_MUTANTS LIGNUM_PATCHED_HEADERS=${hash})

# Every patched library depends on this one.
target_sources(lignum_base PRIVATE mutant.cc)

# Replaces each patched source with its copy, in all targets of `directory` and its subdirectories.
function(lignum_use_patched_sources directory)
  get_property(targets DIRECTORY ${directory} PROPERTY BUILDSYSTEM_TARGETS)
  foreach(target IN LISTS targets)
    get_property(sources TARGET ${target} PROPERTY SOURCES)
    set(replaced "")
    foreach(source IN LISTS sources)
      cmake_path(ABSOLUTE_PATH source BASE_DIRECTORY ${directory} NORMALIZE OUTPUT_VARIABLE original)
      if(original IN_LIST originals)
        file(RELATIVE_PATH path ${PROJECT_SOURCE_DIR} ${original})
        set(source ${copies}/${path})
        foreach(name UNITY_GROUP COMPILE_OPTIONS COMPILE_DEFINITIONS)
          get_property(value SOURCE ${original} DIRECTORY ${directory} PROPERTY ${name})
          if(NOT "${value}" STREQUAL "")
            set_property(SOURCE ${source} DIRECTORY ${directory} PROPERTY ${name} ${value})
          endif()
        endforeach()
      endif()
      list(APPEND replaced ${source})
    endforeach()
    if(NOT replaced STREQUAL "${sources}")
      set_property(TARGET ${target} PROPERTY SOURCES ${replaced})
    endif()
  endforeach()
  get_property(subdirectories DIRECTORY ${directory} PROPERTY SUBDIRECTORIES)
  foreach(subdirectory IN LISTS subdirectories)
    lignum_use_patched_sources(${subdirectory})
  endforeach()
endfunction()
lignum_use_patched_sources(${PROJECT_SOURCE_DIR})
