# Runs at every build, for one library of libraries.cmake. If the content of its ARCHIVES has changed, this script makes their copies
# again, and then rewrites the file HASHES, on which the link depends.
cmake_minimum_required(VERSION 4.4)
include(${CMAKE_CURRENT_LIST_DIR}/archive_copies.cmake)

set(present "")
foreach(archive IN LISTS ARCHIVES)
  file(SHA256 ${archive} hash)
  string(APPEND present "${hash}  ${archive}\n")
endforeach()

set(recorded "")
if(EXISTS ${HASHES})
  file(READ ${HASHES} recorded)
endif()
if(present STREQUAL recorded)
  return()
endif()

if(RENAMES_VARIABLES)
  dqlite_rename_variables(ARCHIVES ${ARCHIVES})
endif()
if(CALLS)
  list(GET ARCHIVES 0 archive)
  dqlite_redirect_calls(archive ${archive} ${CALLS})
endif()
file(WRITE ${HASHES} "${present}")
