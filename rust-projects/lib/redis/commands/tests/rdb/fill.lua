-- The data of the files in this directory. Each server was started with an empty directory, and
-- with `--maxmemory-policy` allkeys-lru (Redis) or allkeys-lfu (Valkey). Then:
--   redis-cli --eval fill.lua && redis-cli save
-- The files of Valkey 9.2 have `rdbcompression` in their names, and one more key:
--   PHSET paths /a/b FIELDS 2 one 1 two 2
local call = redis.call
local function long(len) return string.rep('x', len) end

call('MSET', 'text', 'hello', 'i8', '-7', 'i16', '300', 'i32', '-70000', 'compressed', long(500))
call('PEXPIREAT', 'text', '4398046511104')
call('RPUSH', 'list', '', '0', '12', '127', '-100', '-4096', '30000', '-8000000', '2000000000',
  '-9223372036854775808', '007', long(70), long(5000), long(16378), long(20000), 'last')
call('SADD', 'set16', '1', '-2')
call('SADD', 'set32', '1', '-70000')
call('SADD', 'set64', '1', '5000000000')
call('SADD', 'small set', 'a', '1')
call('SADD', 'large set', 'a', long(70))
call('HSET', 'small hash', 'a', '1', '2', 'b')
call('HSET', 'large hash', 'a', long(70))
call('ZADD', 'small zset', '-inf', 'a', '0.1', 'b', '3', '4')
call('ZADD', 'large zset', 'inf', 'a', '-1e300', long(70))
call('XADD', 'stream', '1-5', 'a', '1')
call('XADD', 'stream', '2-0', 'a', '2')
call('XADD', 'stream', '3-1', 'b', '3', 'b', long(70))
call('XGROUP', 'CREATE', 'stream', 'group', '2-0')
call('XCLAIM', 'stream', 'group', 'worker', '0', '1-5', '2-0', 'TIME', '1000', 'RETRYCOUNT', '4', 'FORCE')
call('XDEL', 'stream', '2-0')
call('SELECT', '3')
call('SET', 'other', '')
