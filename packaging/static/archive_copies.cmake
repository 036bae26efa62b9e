# Makes the changed copies of static archives in DQLITE_STATIC_DIR. A copy keeps its date if its content stays the same.

# dqlite_rename_variables(RESULT ARCHIVE...): sets RESULT to copies of the archives that use the names of libc_variables.cc.
function(dqlite_rename_variables result)
  set(copies "")
  foreach(archive IN LISTS ARGN)
    cmake_path(GET archive FILENAME file)
    set(copy ${DQLITE_STATIC_DIR}/${file})
    execute_process(COMMAND ${CMAKE_OBJCOPY} --enable-deterministic-archives --redefine-sym environ=dqlite_libc_environ
      --redefine-sym stderr=dqlite_libc_stderr --redefine-sym in6addr_any=dqlite_libc_in6addr_any ${archive} ${copy}.new
      RESULT_VARIABLE failure ERROR_QUIET)
    if(failure)
      list(APPEND copies ${archive})
      continue()
    endif()

    file(COPY_FILE ${copy}.new ${copy} ONLY_IF_DIFFERENT)
    file(REMOVE ${copy}.new)
    list(APPEND copies ${copy})
  endforeach()
  set(${result} ${copies} PARENT_SCOPE)
endfunction()

# dqlite_redirect_calls(RESULT ARCHIVE OLD=NEW...): sets RESULT to a copy of the archive that calls each function NEW instead of OLD.
function(dqlite_redirect_calls result archive)
  cmake_path(GET archive FILENAME file)
  set(copy ${DQLITE_STATIC_DIR}/redirected-${file})
  file(COPY_FILE ${archive} ${copy}.new)
  foreach(rename IN LISTS ARGN)  # one at a time, because objcopy refuses two renames to the same name
    execute_process(COMMAND ${CMAKE_OBJCOPY} --enable-deterministic-archives --redefine-sym ${rename} ${copy}.new
      COMMAND_ERROR_IS_FATAL ANY)
  endforeach()

  file(COPY_FILE ${copy}.new ${copy} ONLY_IF_DIFFERENT)
  file(REMOVE ${copy}.new)
  set(${result} ${copy} PARENT_SCOPE)
endfunction()
