# extension/launcher/CMakeLists.txt defines dqlite_command, and the library that both commands link.
file(GLOB ctl_sources CONFIGURE_DEPENDS *.cc)
dqlite_command(dqlite-ctl ${ctl_sources} ${CMAKE_SOURCE_DIR}/extension/health/files_status.cc)

# A target of its own, because it would double the translation unit of the other subcommands.
file(GLOB setup_sources CONFIGURE_DEPENDS setup/*.cc)
add_library(ctl_setup OBJECT ${setup_sources} ${CMAKE_SOURCE_DIR}/extension/launcher/single/forward_route.cc)
target_link_libraries(ctl_setup PRIVATE command_support)
dqlite_cold(ctl_setup)
target_link_libraries(dqlite-ctl PRIVATE ctl_setup replicated_files)
