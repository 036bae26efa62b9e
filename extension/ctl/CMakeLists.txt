# extension/launcher/CMakeLists.txt defines dqlite_command, and the library that both commands link.
file(GLOB ctl_sources CONFIGURE_DEPENDS *.cc)
dqlite_command(dqlite-ctl ${ctl_sources})
