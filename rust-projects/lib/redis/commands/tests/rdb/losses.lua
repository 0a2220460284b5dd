-- Writes the data of the files *-losses.rdb. Run it with `redis-cli --eval`, and send SAVE within a minute.
local now_s = tonumber(redis.call('TIME')[1])
for key, value in pairs({ small = 'x', large = string.rep('x', 70) }) do
    redis.call('HSET', key, 'lasting', value, 'expiring', value, 'expired', value)
    redis.call('HEXPIREAT', key, now_s + 60, 'FIELDS', 1, 'expired')
    redis.call('HPEXPIREAT', key, '4398046511104', 'FIELDS', 1, 'expiring')
end

-- Only Redis has this module.
redis.pcall('VADD', 'vectors', 'VALUES', 2, 0.5, 1, 'point')
