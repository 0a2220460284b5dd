-- Everything that a script can call. A script never sees the real global variables, only copies of the entries of `globals` below.
--
-- The time limit is checked between Lua instructions and before each call, but not inside Lua's C functions. So this file replaces each C function
-- that can run long.

local host, bit, null = ...
local find = host.find
local byte, format, sub = string.byte, string.format, string.sub
local concat, sort = table.concat, table.sort
local floor = math.floor

local function expect(value, wanted, name)
  if wanted == "string" and type(value) == "number" then return tostring(value) end
  if wanted == "number" and tonumber(value) then return (math.modf(value)) end
  if type(value) == wanted then return value end
  error(format("bad argument to '%s' (%s expected, got %s)", name, wanted, type(value)), 3)
end

-- Wraps a function that may convert thousands of long strings to numbers. The same work is first done here, under the time limit.
local function timed_for_each_argument(library_function)
  return function(...)
    if select("#", ...) > 4 then
      for _, value in pairs({ ... }) do tonumber(value) end
    end
    return library_function(...)
  end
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
  expect(list, "table", "unpack")
  first, last = expect(first or 1, "number", "unpack"), expect(last or #list, "number", "unpack")
  if not (math.abs(first) < 2 ^ 29 and math.abs(last) < 2 ^ 29) then error("too many results to unpack", 2) end
  return unpack(list, first, last)
end

local tables = { concat = concat, getn = table.getn, maxn = table.maxn }

function tables.insert(list, ...)
  local length, count = #expect(list, "table", "insert"), select("#", ...)
  local position, value = length + 1, ...
  if count == 2 then
    position, value = expect(value, "number", "insert"), select(2, ...)
  elseif count ~= 1 then
    error("wrong number of arguments to 'insert'", 2)
  end
  for index = length, position, -1 do rawset(list, index + 1, rawget(list, index)) end
  rawset(list, position, value)
end

function tables.remove(list, position)
  local length = #expect(list, "table", "remove")
  position = expect(position or length, "number", "remove")
  if position < 1 or position > length then return end
  local value = rawget(list, position)
  for index = position, length do rawset(list, index, rawget(list, index + 1)) end
  return value
end

function tables.sort(list, is_less)
  -- A sparse table can have a length at which the C code overflows.
  if #expect(list, "table", "sort") >= 2 ^ 29 then error("the table is too long to sort", 2) end
  sort(list, function(left, right)
    if is_less then return is_less(left, right) end
    return left < right
  end)
end

-- Strings ------------------------------------------------------------------------------------------------------------

local strings = {
  byte = byte, find = find, len = string.len, sub = sub,
  lower = string.lower, upper = string.upper, reverse = string.reverse,
  char = timed_for_each_argument(string.char), format = timed_for_each_argument(format),
}

-- Scripts can call methods such as text:sub(2), but cannot reach the table that contains them.
getmetatable("").__index = strings
getmetatable("").__metatable = false

function strings.rep(text, count)
  text, count = expect(text, "string", "rep"), expect(count, "number", "rep")
  if text == "" or not (count >= 1) then return "" end
  local half = strings.rep(text, math.min(count, 2 ^ 31) / 2)
  return half .. half .. (count % 2 == 1 and text or "")
end

-- Converts the results of `find` to the captures, or to the whole match if the pattern has no captures.
local function captures(text, first, last, ...)
  if not first then return nil end
  if ... then return ... end
  return sub(text, first, last)
end

function strings.match(text, pattern, from)
  return captures(text, find(text, pattern, from))
end

-- Returns a function that returns the results of `find` for the next match.
local function matches(text, pattern)
  local from = 1
  local function advance(first, last, ...)
    from = first and math.max(first, last) + 1 or math.huge
    return first, last, ...
  end
  return function()
    if from <= #text + 1 then return advance(find(text, pattern, from)) end
  end
end

function strings.gmatch(text, pattern)
  if sub(pattern, 1, 1) == "^" then pattern = "%" .. pattern end
  local next_match = matches(expect(text, "string", "gmatch"), pattern)
  return function() return captures(text, next_match()) end
end

-- Returns the replacement for the match `whole` with the captures `...`.
local function replacement(rule, whole, ...)
  if type(rule) == "function" then return rule(...) end
  if type(rule) == "table" then return rule[(...)] end
  if not find(rule, "%", 1, true) then return rule end
  local values = { [0] = whole, ... }
  return (strings.gsub(rule, "%%(.)", function(sign)
    if not tonumber(sign) then return sign end
    return values[tonumber(sign)] or error("invalid capture index", 0)
  end))
end

function strings.gsub(text, pattern, rule, limit)
  text, limit = expect(text, "string", "gsub"), expect(limit or math.huge, "number", "gsub")
  if sub(pattern, 1, 1) == "^" then limit = math.min(limit, 1) end
  local parts, copied, count, next_match = {}, 0, 0, matches(text, pattern)
  local function replace(first, last, ...)
    if not first then return false end
    local whole = sub(text, first, last)
    parts[#parts + 1] = sub(text, copied + 1, first - 1)
    parts[#parts + 1] = replacement(rule, whole, captures(text, first, last, ...)) or whole
    copied = last
    return true
  end
  while count < limit and replace(next_match()) do count = count + 1 end
  return concat(parts) .. sub(text, copied + 1), count
end

-- Numbers ------------------------------------------------------------------------------------------------------------

local numbers = {}
for name, value in pairs(math) do numbers[name] = value end
numbers.max, numbers.min = timed_for_each_argument(math.max), timed_for_each_argument(math.min)

-- The generator of Park and Miller. Lua's generator has one state for the whole process, which a script could set for later scripts.
local MODULUS, random_state = 2 ^ 31 - 1, 1

function numbers.randomseed(seed)
  random_state = expect(seed, "number", "randomseed") % (MODULUS - 1) + 1
end

function numbers.random(low, high)
  random_state = random_state * 48271 % MODULUS
  if not low then return random_state / MODULUS end
  if not high then low, high = 1, low end
  low, high = expect(low, "number", "random"), expect(high, "number", "random")
  if low > high then error("bad argument to 'random' (interval is empty)", 2) end
  return low + floor(random_state / MODULUS * (high - low + 1))
end

-- JSON ---------------------------------------------------------------------------------------------------------------

local ESCAPES = { ['"'] = '\\"', ["\\"] = "\\\\", ["/"] = "\\/", ["\b"] = "\\b", ["\f"] = "\\f", ["\n"] = "\\n", ["\r"] = "\\r", ["\t"] = "\\t" }

local function escape(character)
  return ESCAPES[character] or format("\\u%04x", byte(character))
end

-- Returns the highest key if all keys are positive integers, and otherwise 0.
local function array_length(value)
  local length, count = 0, 0
  for key in pairs(value) do
    if type(key) ~= "number" or key < 1 or key ~= floor(key) then return 0 end
    length, count = math.max(length, key), count + 1
  end
  if length > 10 and length > 2 * count then error("Cannot serialise table: excessively sparse array", 0) end
  return length
end

local function encode(value, depth)
  local kind = type(value)
  if value == nil or value == null then return "null" end
  if kind == "string" then return '"' .. strings.gsub(value, '[%c"\\/]', escape) .. '"' end
  if kind == "number" and value - value ~= 0 then error("Cannot serialise number: must not be NaN or Inf", 0) end
  if kind == "number" or kind == "boolean" then return tostring(value) end
  if kind ~= "table" then error("Cannot serialise " .. kind .. ": type not supported", 0) end
  if depth > 1000 then error("Cannot serialise, excessive nesting (1001)", 0) end
  local parts = {}
  for index = 1, array_length(value) do parts[index] = encode(rawget(value, index), depth + 1) end
  if #parts > 0 then return "[" .. concat(parts, ",") .. "]" end
  for key, item in pairs(value) do
    parts[#parts + 1] = encode(expect(key, "string", "encode")) .. ":" .. encode(item, depth + 1)
  end
  return "{" .. concat(parts, ",") .. "}"
end

local cjson = { null = null, decode = host.decode_json, encode = function(value) return encode(value, 1) end }

-- Redis --------------------------------------------------------------------------------------------------------------

local redis = { sha1hex = host.sha1hex, LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3 }

local major, minor, patch = string.match(host.redis_version, "(%d+)%.(%d+)%.(%d+)")
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = host.redis_version, major * 0x10000 + minor * 0x100 + patch

function redis.status_reply(text)
  return { ok = expect(text, "string", "status_reply") }
end

function redis.error_reply(text)
  text = strings.match(expect(text, "string", "error_reply"), "^%-?(.*)")
  return { err = find(text, " ") and text or "ERR " .. text }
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
  bit = bit, cjson = cjson, math = numbers, redis = redis, server = redis, string = strings, table = tables,
}

local environment_rules = { __metatable = false }

-- Gives a script its own copy of a library at the first use.
function environment_rules.__index(environment, name)
  if name == "_G" then return environment end
  local value = globals[name]
  if name == "struct" or name == "cmsgpack" then error("this server does not have the Lua library '" .. name .. "': use cjson or string instead", 2) end
  if value == nil then error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2) end
  if type(value) == "table" then
    local copy = {}
    for key, item in pairs(value) do copy[key] = item end
    value = copy
  end
  rawset(environment, name, value)
  return value
end

function environment_rules.__newindex()
  error("Attempt to modify a readonly table", 2)
end

-- Returns true and the script's result, or false, the error and its line.
local function run(script, keys, arguments, redis_call, redis_pcall, seed)
  redis.call, redis.pcall = redis_call, redis_pcall
  numbers.randomseed(seed)
  setfenv(script, setmetatable({ KEYS = keys, ARGV = arguments }, environment_rules))
  local line
  local is_ok, result = xpcall(script, function(problem)
    line = host.current_line()
    return problem
  end)
  -- The compiled script is kept. It must not keep its variables in memory.
  setfenv(script, {})
  return is_ok, result, line
end

return run
