# Requests through Rails' ActiveRecord:  DQLITE_DATABASE=FILE in_rails.rb own|same
#
# load.py explains the requests and what is printed.

require 'active_record'
require 'json'
require_relative '../../../../examples/languages/rails_initializer'

THREADS = 8
REQUESTS = 16
LONGEST_WORK_S = 0.01
FEW_ROWS = 3
BODY = 'x' * 3000

ActiveRecord::Base.establish_connection(adapter: 'sqlite3', database: ENV.fetch('DQLITE_DATABASE'), pool: THREADS + 1)
ActiveRecord::Schema.verbose = false
ActiveRecord::Schema.define do
  create_table(:page) do |table|
    table.integer :hits, default: 0
    table.text :body
  end
  create_table(:events) { |table| table.text :body }
end

class Event < ActiveRecord::Base
end

class Page < ActiveRecord::Base
  self.table_name = 'page'

  def self.increment(key, work_s)
    transaction do
      page = find(key)
      sleep(work_s)
      page.update!(hits: page.hits + 1)
    end
  end
end

# The number of refusals before the block succeeded.
def until_done
  refusals = 0
  begin
    yield
  rescue ActiveRecord::StatementInvalid => error
    raise unless error.message.include?('database is locked')

    refusals += 1
    retry
  end
  refusals
end

# Returns the number of increments, and for each request that of its refusals.
def serve(number, rows)
  chance = Random.new(number)
  increments = 0
  refusals = Array.new(REQUESTS) do |request|
    next until_done { Event.create!(body: BODY) } if rows == 'own' && request % 4 == 3

    key = rows == 'own' ? 1 + number : chance.rand(1..FEW_ROWS)
    increments += 1
    until_done { Page.increment(key, chance.rand * LONGEST_WORK_S) }
  end
  [increments, refusals]
end

Page.transaction { THREADS.times { Page.create!(body: BODY) } }
served = Array.new(THREADS) { |number| Thread.new { serve(number, ARGV[0]) } }.map(&:value)
refusals = served.flat_map(&:last).select(&:positive?)
puts JSON.generate(increments: served.sum(&:first), refused: refusals.size, refused_again: refusals.sum - refusals.size)
