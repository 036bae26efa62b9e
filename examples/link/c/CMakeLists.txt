cmake_minimum_required(VERSION 4.4)
project(notes C)

find_package(sqlite-quorum REQUIRED)
find_package(SQLite3 REQUIRED)

add_executable(notes notes.c)
target_link_libraries(notes PRIVATE sqlite-quorum::sqlite-quorum SQLite::SQLite3)
