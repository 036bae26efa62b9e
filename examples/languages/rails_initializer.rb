# A Rails initializer for a replicated database. Save it as config/initializers/dqlite.rb, and start the server with the path
# that config/database.yml names:
#
#   dqlite-run --serve --database /var/lib/app/app.db --listen 10.0.0.1 --tls /etc/dqlite/notes.key -- bin/rails server

require 'active_record/connection_adapters/sqlite3_adapter'

# SQLite's busy timeout (`timeout` in database.yml) would block all Ruby threads, including the thread that holds the lock.
ActiveRecord::ConnectionAdapters::SQLite3Adapter.set_callback(:checkout, :after) do
  raw_connection.busy_handler { |count| sleep(0.005) && count < 1000 }
end
