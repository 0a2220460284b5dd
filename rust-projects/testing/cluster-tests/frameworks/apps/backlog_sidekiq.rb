# The scenarios of Sidekiq for `backlog`. Only the paid versions of Sidekiq can pause a queue.
require "digest"
require "sidekiq"
require "sidekiq/api"

JOBS = ENV["JOBS"].to_i
PIPELINE_JOBS = 1000
DAY_S = 86_400
FAILURE = {"error_class" => "RuntimeError", "error_message" => "failed", "retry_count" => 1}

$stdout.sync = true
Sidekiq.logger = Logger.new($stderr)

# Runs an operation, and prints its result together with the state that it leaves.
def step(name)
  start = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  value = yield
  seconds = Process.clock_gettime(Process::CLOCK_MONOTONIC) - start

  stats = Sidekiq::Stats.new
  counts = [stats.enqueued, stats.scheduled_size, stats.retry_size, stats.dead_size]
  puts JSON.generate(name: name, result: {value: value, counts: counts}, seconds: seconds)
end

# Returns an id of the usual length. Its order is unrelated to `number`.
def jid(number)
  Digest::SHA1.hexdigest(number.to_s)[0, 24]
end

# Returns the id of a job near the middle of the backlog.
def middle(offset)
  jid(JOBS / 2 + offset)
end

# Lets Sidekiq create a job, and passes groups of numbered copies with the additional `fields` to the block.
def fill(count, fields = {})
  Sidekiq::Client.push("class" => "Job", "args" => ["x" * 1024])
  job = Sidekiq.load_json(Sidekiq.redis { |redis| redis.lpop("queue:default") }).merge(fields)

  step("fill") do
    (0...count).each_slice(PIPELINE_JOBS) do |numbers|
      copies = numbers.map { |number| [number, Sidekiq.dump_json(job.merge("jid" => jid(number)))] }
      Sidekiq.redis { |redis| yield redis, copies }
    end
    nil
  end
end

def fill_set(set, first_score, fields = {}, count = JOBS)
  fill(count, fields) { |redis, copies| redis.zadd(set.name, copies.map { |number, job| [first_score + number * 0.01, job] }) }
end

def enqueued
  queue = Sidekiq::Queue.new
  fill(JOBS) { |redis, copies| redis.lpush("queue:default", copies.map(&:last)) }

  job = nil
  step("count") { queue.size }
  step("latency") { queue.latency.positive? }
  step("find one job") { (job = queue.find_job(middle(0))).jid }
  step("delete one job") { job.delete }
  step("clear") { queue.clear }
end

def scheduled
  set = Sidekiq::ScheduledSet.new
  fill_set(set, Time.now.to_f + DAY_S)

  jobs = nil
  step("list all") { Digest::SHA1.hexdigest(Sidekiq::ScheduledSet.new.map(&:jid).join) }
  step("find three jobs") { (jobs = (0..2).map { |offset| set.find_job(middle(offset)) }).map(&:jid) }
  step("reschedule one job") { jobs[0].reschedule(Time.now + 2 * DAY_S) && set.first.jid }
  step("enqueue one job") { jobs[1].add_to_queue }
  step("delete one job") { jobs[2].delete }
  step("clear") { set.clear }
end

def retries
  set = Sidekiq::RetrySet.new
  fill_set(set, Time.now.to_f + DAY_S, FAILURE)

  jobs = nil
  step("find two jobs") { (jobs = (0..1).map { |offset| set.find_job(middle(offset)) }).map(&:jid) }
  step("retry one job") { jobs[0].retry }
  step("kill one job") { jobs[1].kill }
  step("clear") { set.clear }
end

def dead
  set = Sidekiq::DeadSet.new
  fill_set(set, Time.now.to_f - DAY_S, FAILURE)

  step("retry one job") { set.find_job(middle(0)).retry }
  step("trim to 10,000 jobs") { set.kill(Sidekiq.dump_json("class" => "Job", "args" => [], "jid" => jid(JOBS))) }
  step("clear") { set.clear }
end

def retry_loop
  fill_set(Sidekiq::RetrySet.new, Time.now.to_f + DAY_S, FAILURE, ENV["LOOP_JOBS"].to_i)
  step("retry all") { Sidekiq::RetrySet.new.retry_all }
end

def kill_loop
  fill_set(Sidekiq::RetrySet.new, Time.now.to_f + DAY_S, FAILURE, ENV["LOOP_JOBS"].to_i)
  step("kill all") { Sidekiq::RetrySet.new.kill_all }
  step("retry all dead jobs") { Sidekiq::DeadSet.new.retry_all }
end

SCENARIOS = %w[enqueued scheduled retries dead retry_loop kill_loop]
ARGV.empty? ? puts(SCENARIOS) : send(ARGV.first)
