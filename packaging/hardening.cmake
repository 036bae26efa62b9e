# Hardens the binaries as Debian does, and keeps the paths of the build machine out of them.

# Distributions and some compilers choose a level of _FORTIFY_SOURCE themselves, which may be higher.
include(CheckCSourceCompiles)
block()
  string(APPEND CMAKE_REQUIRED_FLAGS " -O2")
  check_c_source_compiles("#if !(_FORTIFY_SOURCE > 0)
#error
#endif
int main(void) { return 0; }" DQLITE_IS_FORTIFIED)
endblock()

# Applies to every target that a directory and its subdirectories have defined so far. The compiler's options are for optimised
# builds only: _FORTIFY_SOURCE needs optimisation, and a debugger needs the paths.
function(dqlite_harden_targets directory)
  if(DQLITE_SANITIZE)
    return()
  endif()
  set(options -fstack-protector-strong -Wformat-security
    "-ffile-prefix-map=${CMAKE_SOURCE_DIR}=." "-ffile-prefix-map=${CMAKE_BINARY_DIR}=build")
  if(NOT DQLITE_IS_FORTIFIED)
    list(APPEND options -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
  endif()
  get_directory_property(targets DIRECTORY ${directory} BUILDSYSTEM_TARGETS)
  foreach(target ${targets})
    get_target_property(type ${target} TYPE)
    if(type MATCHES "^(STATIC_LIBRARY|OBJECT_LIBRARY|MODULE_LIBRARY|EXECUTABLE)$")
      target_compile_options(${target} PRIVATE "$<$<CONFIG:Release,RelWithDebInfo,MinSizeRel>:${options}>")
    endif()
    if(type MATCHES "^(MODULE_LIBRARY|EXECUTABLE)$")
      target_link_options(${target} PRIVATE -Wl,-z,relro,-z,now $<$<STREQUAL:${type},EXECUTABLE>:-pie>)
    endif()
  endforeach()

  get_directory_property(subdirectories DIRECTORY ${directory} SUBDIRECTORIES)
  foreach(subdirectory IN LISTS subdirectories)
    dqlite_harden_targets(${subdirectory})
  endforeach()
endfunction()
