# Adds a job for each id on its standard input, and prints the id when the server has acknowledged the job.
# The worker prints the id of each job that it runs. Both print `failed` for each failure.

require "sidekiq"

sentinels = ENV.fetch("SENTINELS").split(",").map { |address| %i[host port].zip(address.split(":")).to_h }
Sidekiq.redis = { url: "redis://keyproof", sentinels: sentinels }
Sidekiq.logger = Sidekiq::Logger.new($stderr, level: :warn)
Sidekiq.error_handlers << ->(_error, context) { puts "failed" if context[:job] }
Redis.silence_deprecations = true
$stdout.sync = true

class Job
  include Sidekiq::Worker

  def perform(id)
    puts id
  end
end

def add(id)
  Job.perform_in(id.start_with?("delayed") ? 5 : 0, id)
  puts id
rescue Redis::BaseError => error
  warn error.inspect
  puts "failed"
  sleep 0.2
  retry
end

$stdin.each_line(chomp: true) { |id| add(id) } unless Sidekiq.server?
