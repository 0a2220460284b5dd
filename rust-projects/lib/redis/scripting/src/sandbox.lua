-- Everything that a script can call. A script never sees the real global variables, only `globals` and `libraries` below.

local host, bit, null = ...
local floor, format, sort = math.floor, string.format, table.sort
local pcall, rawset, setfenv, setmetatable, unpack, xpcall = pcall, rawset, setfenv, setmetatable, unpack, xpcall

local function expect(value, wanted, name)
  if wanted == "string" and type(value) == "number" then return tostring(value) end
  if wanted == "number" and tonumber(value) then return (math.modf(value)) end
  if type(value) == wanted then return value end
  error(format("bad argument to '%s' (%s expected, got %s)", name, wanted, type(value)), 3)
end

-- Errors -------------------------------------------------------------------------------------------------------------

-- `host.catch` fails if the script has exceeded a limit.
local function after_pcall(is_ok, ...)
  if is_ok then return true, ... end
  return false, (host.catch((...)))
end

local function safe_pcall(...)
  return after_pcall(pcall(...))
end

local function after_xpcall(handler, is_ok, ...)
  if is_ok then return true, ... end
  return false, (select(2, safe_pcall(handler, ...)))
end

-- Lua's xpcall would call the handler for the time limit's error, and would not check the time in the handler.
local function safe_xpcall(body, handler)
  return after_xpcall(handler, safe_pcall(body))
end

-- Tables -------------------------------------------------------------------------------------------------------------

-- Lua's unpack overflows when it computes the length of a huge range (CVE-2025-46817).
local function safe_unpack(list, first, last)
  if not (first or last) then return unpack(list) end
  expect(list, "table", "unpack")
  first, last = expect(first or 1, "number", "unpack"), expect(last or #list, "number", "unpack")
  if not (math.abs(first) < 2 ^ 29 and math.abs(last) < 2 ^ 29) then error("too many results to unpack", 2) end
  return unpack(list, first, last)
end

function table.sort(list, is_less)
  -- A sparse table can have a length at which the C code overflows.
  if #expect(list, "table", "sort") >= 2 ^ 29 then error("the table is too long to sort", 2) end
  sort(list, is_less)
end

-- Strings ------------------------------------------------------------------------------------------------------------

string.dump, string.gfind = nil, nil

-- Scripts can call methods such as text:sub(2), but cannot reach the table that contains them.
getmetatable("").__metatable = false

-- Numbers ------------------------------------------------------------------------------------------------------------

-- POSIX's lrand48, so that a seed gives the same numbers as in Redis. Lua's generator has one state for the whole process, which a script could set for
-- later scripts. The 48 bits are kept in two halves, whose products are exact.
local HALF, MAX_RANDOM, upper, lower = 2 ^ 24, 2 ^ 31 - 1, 0, 0

local function set_seed(seed)
  upper, lower = (seed - seed % 256) / 256 % HALF, seed % 256 * 0x10000 + 0x330e
end

function math.randomseed(seed)
  set_seed(expect(seed, "number", "randomseed"))
end

function math.random(low, high)
  local product = lower * 0xece66d + 11
  upper, lower = (upper * 0xece66d + lower * 0x5de + floor(product / HALF)) % HALF, product % HALF
  local fraction = (upper * 2 ^ 7 + floor(lower / 2 ^ 17)) % MAX_RANDOM / MAX_RANDOM
  if not low then return fraction end
  if not high then low, high = 1, low end
  low, high = expect(low, "number", "random"), expect(high, "number", "random")
  if low > high then error("bad argument to 'random' (interval is empty)", 2) end
  return low + floor(fraction * (high - low + 1))
end

-- Binary formats -----------------------------------------------------------------------------------------------------

-- The host returns unpacked values in a table, because it can refer to only a few thousand Lua values at a time.
local cmsgpack, struct = { pack = host.pack_msgpack }, { pack = host.pack_struct, size = host.struct_size }

function cmsgpack.unpack(bytes)
  local values, count = host.unpack_msgpack(bytes, 2 ^ 31, 0)
  return unpack(values, 1, count)
end

function cmsgpack.unpack_limit(bytes, limit, offset)
  if limit == 0 and (offset or 0) == 0 then return cmsgpack.unpack(bytes) end
  local values, count, next_offset = host.unpack_msgpack(bytes, limit, offset or 0)
  return next_offset, unpack(values, 1, count)
end

function cmsgpack.unpack_one(bytes, offset)
  return cmsgpack.unpack_limit(bytes, 1, offset)
end

function struct.unpack(layout, bytes, first)
  return unpack(host.unpack_struct(layout, bytes, first))
end

-- Redis --------------------------------------------------------------------------------------------------------------

local redis = { sha1hex = host.sha1hex, LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3 }

local major, minor, patch = string.match(host.redis_version, "(%d+)%.(%d+)%.(%d+)")
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = host.redis_version, major * 0x10000 + minor * 0x100 + patch

function redis.status_reply(text)
  return { ok = expect(text, "string", "status_reply") }
end

function redis.error_reply(text)
  text = string.match(expect(text, "string", "error_reply"), "^%-?(.*)")
  return { err = text:find(" ") and text or "ERR " .. text }
end

-- The message is dropped: clients must not write to the server's log.
function redis.log() end

-- Scripts for Redis 3 and 4 ask with this function that their effects are replicated, which is always the case.
function redis.replicate_commands() return true end

-- Running a script ---------------------------------------------------------------------------------------------------

local globals = {
  _VERSION = _VERSION, assert = assert, error = error, getmetatable = getmetatable, ipairs = ipairs, next = next, pairs = pairs,
  rawequal = rawequal, rawget = rawget, rawset = rawset, select = select, setmetatable = setmetatable,
  tonumber = tonumber, tostring = tostring, type = type,
  pcall = safe_pcall, xpcall = safe_xpcall, unpack = safe_unpack,
}

-- For each library, the metatable through which scripts read it.
local libraries = {}
local cjson = { null = null, decode = host.decode_json, encode = host.encode_json }
for name, library in pairs({
  bit = bit, cjson = cjson, cmsgpack = cmsgpack, math = math, redis = redis, server = redis, string = string, struct = struct, table = table,
}) do
  libraries[name] = { __index = library, __metatable = false }
end

local environment_rules = { __metatable = false }

-- A script gets its own empty table in front of each library, so that its changes do not reach other scripts.
function environment_rules.__index(environment, name)
  if name == "_G" then return environment end
  local value = globals[name] or libraries[name] and setmetatable({}, libraries[name])
  if value == nil then error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2) end
  rawset(environment, name, value)
  return value
end

function environment_rules.__newindex()
  error("Attempt to modify a readonly table", 2)
end

local NO_VARIABLES, line = {}, nil

local function remember_line(problem)
  line = host.current_line()
  return problem
end

-- Returns true and the script's result, or false, the error and its line.
local function run(script, keys, arguments, redis_call, redis_pcall, seed)
  redis.call, redis.pcall = redis_call, redis_pcall
  set_seed(seed)
  setfenv(script, setmetatable({ KEYS = keys, ARGV = arguments }, environment_rules))
  line = nil
  local is_ok, result = xpcall(script, remember_line)
  -- The compiled script is kept. It must not keep its variables in memory.
  setfenv(script, NO_VARIABLES)
  return is_ok, result, line
end

return run
