# What `cmake --install` installs, and the Debian package that `cpack` makes of it. link/archive.cmake adds the library to link.

# Distributions strip the binaries themselves, and keep the symbols.
if(NOT DQLITE_SHARED_LIBS AND NOT CMAKE_BUILD_TYPE STREQUAL "Debug")
  install(CODE "set(CMAKE_INSTALL_DO_STRIP ON)" ALL_COMPONENTS)
endif()
# Each installation writes this list. After `sudo cmake --install` it is root's, and the build's owner could not overwrite it.
install(CODE "file(REMOVE [[${CMAKE_BINARY_DIR}/install_manifest.txt]])")
install(TARGETS dqlite dqlite_preload LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR})
install(TARGETS dqlite-run dqlite-ctl RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
# `--component binaries` puts all four into one folder, as the wheel and the npm package have them.
install(TARGETS dqlite dqlite_preload dqlite-run dqlite-ctl DESTINATION . COMPONENT binaries EXCLUDE_FROM_ALL)

foreach(page dqlite-run.1 dqlite-ctl.1)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS packaging/${page})
  execute_process(COMMAND gzip -9n INPUT_FILE ${CMAKE_SOURCE_DIR}/packaging/${page}
    OUTPUT_FILE ${CMAKE_BINARY_DIR}/${page}.gz COMMAND_ERROR_IS_FATAL ANY)
  install(FILES ${CMAKE_BINARY_DIR}/${page}.gz DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
endforeach()
foreach(command dqlite-run dqlite-ctl)
  install(FILES packaging/completion.bash DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions RENAME ${command})
endforeach()

set(documents ${CMAKE_INSTALL_DATADIR}/doc/sqlite-quorum)
install(FILES LICENSE DESTINATION ${documents} RENAME copyright)
install(FILES packaging/NOTICES README.md DESTINATION ${documents})
install(DIRECTORY docs DESTINATION ${documents} PATTERN contributing EXCLUDE)
install(FILES packaging/debian/app.service DESTINATION ${documents}/examples)
install(DIRECTORY examples/deploy examples/languages examples/link examples/tenants examples/web DESTINATION ${documents}/examples
  PATTERN __pycache__ EXCLUDE)
install(FILES examples/notes.go DESTINATION ${documents}/examples)

set(CPACK_PACKAGE_NAME sqlite-quorum)
set(CPACK_PACKAGE_VENDOR "sqlite-quorum")
set(CPACK_PACKAGE_CONTACT "sqlite-quorum maintainers")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "SQLite databases that are replicated to a majority of machines")
set(CPACK_PACKAGE_DESCRIPTION "An extension of SQLite: COMMIT returns when the transaction is on the disks
of a majority. dqlite-run starts an unchanged program with it, and dqlite-ctl
operates the cluster.")
set(CPACK_STRIP_FILES ON)
set(CPACK_GENERATOR DEB)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION database)
# SQLite is opened with dlopen(), which dpkg-shlibdeps does not see.
set(CPACK_DEBIAN_PACKAGE_DEPENDS "libsqlite3-0 (>= 3.35)")
if(DQLITE_OLD_GLIBC)
  string(PREPEND CPACK_DEBIAN_PACKAGE_DEPENDS "libc6 (>= 2.31), ")
else()
  set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
endif()
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS "sqlite3, libedit2")
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
include(CPack)
