# Makes and installs libsqlite-quorum.a, its header, and its files for pkg-config and find_package.
#
# archive.sh makes it from the objects of dqlite.so, each time that library is linked. So an installation never gets a stale archive,
# whichever targets were built.
include(CheckSymbolExists)
include(CMakePackageConfigHelpers)
check_symbol_exists(__GLIBC__ features.h DQLITE_HAS_GLIBC)

block()
  set(archive ${CMAKE_BINARY_DIR}/libsqlite-quorum.a)
  set(directory ${CMAKE_BINARY_DIR}/link)

  set(obstacle "")
  if(DQLITE_SANITIZE)
    set(obstacle "this build has a sanitizer")
  elseif(NOT DQLITE_HAS_GLIBC)
    set(obstacle "it is offered only for glibc")
  elseif(DQLITE_LINKED_DYNAMICALLY)
    list(JOIN DQLITE_LINKED_DYNAMICALLY ", " names)
    set(obstacle "it requires the static libraries of ${names}")
  endif()
  if(obstacle)
    message(STATUS "libsqlite-quorum.a is skipped: ${obstacle}; programs can load dqlite.so instead")
    file(REMOVE ${archive})
  else()
    add_library(linked_sqlite OBJECT ${CMAKE_CURRENT_LIST_DIR}/register.c ${CMAKE_CURRENT_LIST_DIR}/unregistered_open.cc)
    target_include_directories(linked_sqlite PRIVATE ${CMAKE_SOURCE_DIR} ${SQLITE_INCLUDE_DIRS})
    add_dependencies(dqlite linked_sqlite)

    # The order is that of dqlite.so. old_glibc.c is left out, because a static program has no symbol versions.
    set(inputs "")
    foreach(target codec vfs raft tls extension_cold extension dqlite linked_sqlite)
      if(TARGET ${target})
        list(APPEND inputs $<TARGET_OBJECTS:${target}>)
      endif()
    endforeach()
    foreach(library extension_support vfs raft tls codec base ${DQLITE_ARCHIVES})
      if(TARGET ${library})
        set(library $<TARGET_FILE:${library}>)
      endif()
      list(APPEND inputs ${library})
    endforeach()

    add_custom_command(TARGET dqlite POST_BUILD VERBATIM COMMAND_EXPAND_LISTS
      COMMAND ${CMAKE_COMMAND} -E env CXX=${CMAKE_CXX_COMPILER} NM=${CMAKE_NM} OBJCOPY=${CMAKE_OBJCOPY} AR=${CMAKE_AR}
        sh ${CMAKE_CURRENT_LIST_DIR}/archive.sh ${archive} ${directory} "${inputs}")
    set_property(TARGET dqlite APPEND PROPERTY LINK_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/archive.sh $<TARGET_OBJECTS:linked_sqlite>)
    set_property(TARGET dqlite APPEND PROPERTY ADDITIONAL_CLEAN_FILES ${archive})

    file(RELATIVE_PATH include_from_lib ${CMAKE_INSTALL_FULL_LIBDIR} ${CMAKE_INSTALL_FULL_INCLUDEDIR})
    foreach(file sqlite-quorum.pc sqlite-quorum-config.cmake)
      configure_file(${CMAKE_CURRENT_LIST_DIR}/${file}.in ${directory}/${file} @ONLY)
    endforeach()
    write_basic_package_version_file(${directory}/sqlite-quorum-config-version.cmake COMPATIBILITY AnyNewerVersion)

    install(FILES ${archive} DESTINATION ${CMAKE_INSTALL_LIBDIR} OPTIONAL)
    install(FILES ${CMAKE_CURRENT_LIST_DIR}/sqlite_quorum.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    # sqlite-quorum.pc names the directories of these links.
    file(MAKE_DIRECTORY ${directory}/installed)
    foreach(file libsqlite-quorum.a sqlite_quorum.h)
      file(CREATE_LINK ../${file} ${directory}/installed/${file} SYMBOLIC)
    endforeach()
    install(FILES ${directory}/installed/libsqlite-quorum.a DESTINATION ${CMAKE_INSTALL_LIBDIR}/sqlite-quorum)
    install(FILES ${directory}/installed/sqlite_quorum.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/sqlite-quorum)
    install(FILES ${directory}/sqlite-quorum.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
    install(FILES ${directory}/sqlite-quorum-config.cmake ${directory}/sqlite-quorum-config-version.cmake
      DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/sqlite-quorum)
  endif()
endblock()
