# Adds a job each second. The worker prints a line for each job.

require "sidekiq"

sentinels = ENV.fetch("SENTINELS").split(",").map { |address| %i[host port].zip(address.split(":")).to_h }
Sidekiq.redis = { url: "redis://keyproof", sentinels: sentinels }
Sidekiq.logger = Sidekiq::Logger.new($stderr)
$stdout.sync = true

class Job
  include Sidekiq::Worker

  def perform
    puts Time.now
  end
end

until Sidekiq.server?
  begin
    Job.perform_async
  rescue Redis::BaseError => error
    warn error.inspect
  end
  sleep 1
end
