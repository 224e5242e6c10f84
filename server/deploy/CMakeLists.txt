# The Debian package: `./dev package`. Both programs, a systemd unit, manual pages, completion.
set(made ${CMAKE_CURRENT_BINARY_DIR})
set(manuals "")
foreach(page logctl.1 logd.8)
  # A pipeline would return gzip's exit code and hide a missing scdoc.
  add_custom_command(OUTPUT ${made}/${page}.gz
    COMMAND scdoc < ${PROJECT_SOURCE_DIR}/docs/man/${page}.scd > ${made}/${page}
    COMMAND gzip -9nf ${made}/${page}
    DEPENDS ${PROJECT_SOURCE_DIR}/docs/man/${page}.scd VERBATIM)
  list(APPEND manuals ${made}/${page}.gz)
endforeach()
foreach(shell bash zsh fish)
  add_custom_command(OUTPUT ${made}/completion.${shell}
    COMMAND logctl completion ${shell} > ${made}/completion.${shell}
    DEPENDS logctl VERBATIM)
  list(APPEND completions ${made}/completion.${shell})
endforeach()
add_custom_command(OUTPUT ${made}/changelog.gz
  COMMAND gzip -9nc ${PROJECT_SOURCE_DIR}/CHANGELOG.md > ${made}/changelog.gz
  DEPENDS ${PROJECT_SOURCE_DIR}/CHANGELOG.md VERBATIM)
add_custom_target(package_files DEPENDS logd logctl ${manuals} ${completions} ${made}/changelog.gz)

function(lignum_packaged file destination)
  install(FILES ${file} DESTINATION ${destination} COMPONENT package EXCLUDE_FROM_ALL ${ARGN})
endfunction()
install(TARGETS logd logctl RUNTIME DESTINATION bin COMPONENT package EXCLUDE_FROM_ALL)
lignum_packaged(${made}/logctl.1.gz share/man/man1)
lignum_packaged(${made}/logd.8.gz share/man/man8)
lignum_packaged(${made}/completion.bash share/bash-completion/completions RENAME logctl)
lignum_packaged(${made}/completion.zsh share/zsh/vendor-completions RENAME _logctl)
lignum_packaged(${made}/completion.fish share/fish/vendor_completions.d RENAME logctl.fish)
lignum_packaged(${made}/changelog.gz share/doc/lignum)
lignum_packaged(${PROJECT_SOURCE_DIR}/LICENSE share/doc/lignum RENAME copyright)
lignum_packaged(${CMAKE_CURRENT_SOURCE_DIR}/systemd/logd.service lib/systemd/system)
lignum_packaged(${CMAKE_CURRENT_SOURCE_DIR}/debian/logd.toml /etc/lignum)

# Library names differ between Debian 12 and 13, so a package targets the release it was built on.
file(STRINGS /etc/os-release release REGEX "^VERSION_ID=")
string(REGEX REPLACE "[^0-9.]" "" release "${release}")
set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_NAME lignum)
set(CPACK_PACKAGE_VERSION ${PROJECT_VERSION})
set(CPACK_DEBIAN_PACKAGE_RELEASE 1+deb${release})
set(CPACK_PACKAGE_CONTACT "The Lignum authors <lignum@localhost>")
set(CPACK_DEBIAN_PACKAGE_SECTION admin)
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "durable, replicated log for applications")
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION "Applications append records with levels and fields. Lignum keeps them in
strict order, acknowledges them once they are on disk, and lets people read,
follow and filter them. Contains the server logd and the command line logctl.")
set(CPACK_DEBIAN_PACKAGE_DEPENDS "passwd, tzdata, init-system-helpers (>= 1.54)")
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_COMPRESSION_TYPE xz)
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA
  ${CMAKE_CURRENT_SOURCE_DIR}/debian/postinst ${CMAKE_CURRENT_SOURCE_DIR}/debian/prerm
  ${CMAKE_CURRENT_SOURCE_DIR}/debian/postrm ${made}/conffiles)
file(WRITE ${made}/conffiles "/etc/lignum/logd.toml\n")
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_INSTALL_CMAKE_PROJECTS "${PROJECT_BINARY_DIR};lignum;package;/")
set(CPACK_OUTPUT_FILE_PREFIX ${PROJECT_BINARY_DIR}/package)
include(CPack)
