# Runs SQL and prints the first column of its rows:  query.rb FILE SQL

require 'sqlite3'

SQLite3::Database.new(ARGV[0]).execute(ARGV[1]) { |row| puts row[0] }
