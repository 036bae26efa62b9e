# The application for Puma. It has a pool of two connections.

require 'json'
require 'sqlite3'

STATEMENTS = JSON.parse(File.read('statements.json'))
POOL = Queue.new
2.times do
  database = SQLite3::Database.new('app.db')
  database.extended_result_codes = true
  database.busy_handler { |count| sleep(0.005) && count < 12_000 }
  POOL << database
end

def answer(database, name, number)
  values = [Integer(number)]
  STATEMENTS.fetch(name).each do |sql|
    values.concat(*database.execute(sql.gsub(/\$\d/) { |found| values[found[1].to_i] }))
  rescue SQLite3::Exception => e
    database.rollback if database.transaction_active?
    return { code: e.code, sql: sql, message: database.get_first_value('SELECT dqlite_last_error()') }
  end
  { code: 0, values: values }
end

run(lambda do |request|
  database = POOL.pop
  [200, {}, [answer(database, *request['PATH_INFO'].split('/').drop(1)).merge(pid: Process.pid).to_json]]
ensure
  POOL << database
end)
