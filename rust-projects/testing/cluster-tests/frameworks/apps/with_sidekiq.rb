require "sidekiq"
require "sidekiq/api"

Sidekiq.options[:poll_interval_average] = 1

# Sidekiq stores no results, so each job pushes the time at which it ran to a list.
class Job
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(name)
    Sidekiq.redis do |redis|
      raise "the first attempt fails" if name == "retried" && redis.incr("attempts") == 1
      redis.rpush(name, Time.now.to_f)
    end
  end
end

def result(name)
  Sidekiq.redis { |redis| redis.blpop(name).last.to_f }
end

unless Sidekiq.server?
  start = Time.now.to_f
  Job.perform_async("plain")
  Job.perform_in(2, "delayed")
  Job.perform_async("retried")
  raise "a job ran too early" unless result("plain") > start && result("delayed") > start + 1 && result("retried") > start + 1
  raise "a job is left" unless Sidekiq::Stats.new.then { |stats| stats.enqueued + stats.scheduled_size + stats.retry_size == 0 }
end
