-- Everything that a script can call. A script never sees the real global variables, only `globals` and `libraries` below.

local host, cjson, reset_cjson = ...
local format, sort = string.format, table.sort
local pcall, rawset, setfenv, setmetatable, unpack, xpcall = pcall, rawset, setfenv, setmetatable, unpack, xpcall

local function expect(value, wanted, name)
  if type(value) == wanted then return value end
  if wanted == "string" and type(value) == "number" then return tostring(value) end
  error(format("bad argument to '%s' (%s expected, got %s)", name, wanted, type(value)), 3)
end

-- Errors -------------------------------------------------------------------------------------------------------------

-- Raises an error that has the text of Redis, without the script's name and line before it.
local function fail(message)
  error({ err = "ERR " .. message })
end

-- `host.catch` fails if the script has exceeded a limit.
local function after_pcall(is_ok, ...)
  if is_ok then return true, ... end
  return false, (host.catch((...)))
end

local function safe_pcall(...)
  return after_pcall(pcall(...))
end

-- As in Redis, only `pcall` turns an error with a code into its text. `xpcall` and coroutines get a table.
local function with_error_table(is_ok, ...)
  if is_ok then return true, ... end
  local problem = ...
  local message, has_code = host.catch(problem)
  if type(problem) == "table" then return false, problem end
  return false, has_code and { err = message } or message
end

local function after_xpcall(handler, is_ok, ...)
  if is_ok then return true, ... end
  return false, (select(2, safe_pcall(handler, ...)))
end

-- Lua's xpcall would call the handler for the time limit's error, and would not check the time in the handler.
local function safe_xpcall(body, handler)
  return after_xpcall(handler, with_error_table(pcall(body)))
end

-- Coroutines ---------------------------------------------------------------------------------------------------------

-- Lua ends the process if memory runs out while it changes a coroutine that does not run. So `resume` passes only one value, for which the
-- coroutine's stack has room, and the messages that Lua may then need always exist.
KEPT_MESSAGES = { "C stack overflow", "error in error handling" }

local create, resume, status, yield = coroutine.create, coroutine.resume, coroutine.status, coroutine.yield

local function spread(values)
  return unpack(values, 1, values.count)
end

function coroutine.create(body)
  expect(body, "function", "create")
  return create(function(values) return body(spread(values)) end)
end

function coroutine.yield(...)
  return spread(yield(...))
end

function coroutine.resume(thread, ...)
  local state = status(expect(thread, "thread", "resume"))
  if state ~= "suspended" then return false, "cannot resume " .. state .. " coroutine" end
  -- Each coroutine counts its own instructions, so many short ones would never check the time.
  host.check_time()
  return with_error_table(resume(thread, { count = select("#", ...), ... }))
end

local function raise_failure(is_ok, ...)
  if is_ok then return ... end
  error((...), 0)
end

function coroutine.wrap(body)
  local thread = coroutine.create(body)
  return function(...) return raise_failure(coroutine.resume(thread, ...)) end
end

-- Garbage ------------------------------------------------------------------------------------------------------------

-- The results of the options that would change the collector for later scripts. They have no effect.
local IGNORED_OPTIONS = { stop = 0, restart = 0, setpause = 200, setstepmul = 200 }

local function safe_collectgarbage(option, size)
  host.check_time()
  if option == nil or option == "collect" or option == "count" then return collectgarbage(option) end
  if option == "step" then return collectgarbage(option, math.min(math.max(size or 0, 0), 2 ^ 16)) end
  return IGNORED_OPTIONS[option] or error("bad argument to 'collectgarbage' (invalid option)", 2)
end

-- Tables -------------------------------------------------------------------------------------------------------------

function table.sort(list, is_less)
  -- A sparse table can have a length at which the C code overflows.
  if #expect(list, "table", "sort") >= 2 ^ 29 then error("the table is too long to sort", 2) end
  sort(list, is_less)
end

-- Strings ------------------------------------------------------------------------------------------------------------

string.dump = nil

-- Scripts can call methods such as text:sub(2), but cannot reach the table that contains them.
getmetatable("").__metatable = false

-- Numbers ------------------------------------------------------------------------------------------------------------

math.random, math.randomseed = host.standard.random, host.standard.randomseed

-- Redis --------------------------------------------------------------------------------------------------------------

local major, minor, patch = string.match(host.redis_version, "(%d+)%.(%d+)%.(%d+)")

-- The part of `redis` that a library can use while it is loaded.
local loading_redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = host.redis_version, REDIS_VERSION_NUM = major * 0x10000 + minor * 0x100 + patch,
}

-- The message is dropped: clients must not write to the server's log.
function loading_redis.log(level, ...)
  if select("#", ...) == 0 then fail("redis.log() requires two arguments or more.") end
  level = tonumber(level) or fail("First argument must be a number (log level).")
  if level < 0 or level > 3 then fail("Invalid debug level.") end
end

local redis = {
  call = host.call, pcall = host.pcall, acl_check_cmd = host.acl_check_cmd, sha1hex = host.standard.sha1hex,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
}
for name, value in pairs(loading_redis) do redis[name] = value end

function redis.status_reply(text)
  return { ok = expect(text, "string", "status_reply") }
end

function redis.error_reply(text)
  text = string.match(expect(text, "string", "error_reply"), "^%-?(.*)")
  return { err = text:find(" ") and text or "ERR " .. text }
end

function redis.setresp(...)
  if select("#", ...) ~= 1 then fail("redis.setresp() requires one argument.") end
  local version = tonumber((...))
  if version ~= 2 and version ~= 3 then fail("RESP version must be 2 or 3.") end
  host.use_resp3(version == 3)
end

-- All nodes must have the same data, so all changes are stored and replicated anyway.
function redis.set_repl(...)
  if select("#", ...) ~= 1 then fail("redis.set_repl() requires one argument.") end
  local targets = tonumber((...)) or 0
  if targets < 0 or targets > 3 then fail("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.") end
end

-- As in Redis without its debugger, these two do nothing.
function redis.breakpoint() return false end
function redis.debug() end

-- Scripts for Redis 3 and 4 ask with this function that their effects are replicated, which is always the case.
function redis.replicate_commands() return true end

-- Code in strings ----------------------------------------------------------------------------------------------------

-- The global variables of the running script or library.
local environment

local function safe_loadstring(text, name)
  text = expect(text, "string", "loadstring")
  -- Lua does not verify bytecode, so bytecode could read and write any memory.
  if text:byte() == 27 then return nil, "attempt to load a binary chunk" end
  host.check_code(text)

  -- Lua cuts the name at a zero byte, and does not protect this copy from the garbage collector (CVE-2025-49844).
  name = expect(name or text, "string", "loadstring"):match("^%Z*")
  local chunk, problem = loadstring(text, name)
  if chunk then return setfenv(chunk, environment) end
  return nil, (host.catch(problem))
end

local function read_all(read)
  local pieces = {}
  for piece in read do
    if piece == "" then break end
    pieces[#pieces + 1] = expect(piece, "string", "load")
  end
  return table.concat(pieces)
end

local function safe_load(read, name)
  local is_ok, text = safe_pcall(read_all, expect(read, "function", "load"))
  if not is_ok then return nil, text end
  return safe_loadstring(text, name or "=(load)")
end

-- Global variables ---------------------------------------------------------------------------------------------------

local globals = {
  _VERSION = _VERSION, assert = assert, error = error, gcinfo = gcinfo, getmetatable = getmetatable, ipairs = ipairs, next = next, pairs = pairs,
  rawequal = rawequal, rawget = rawget, rawset = rawset, select = select, setmetatable = setmetatable,
  tonumber = tonumber, tostring = tostring, type = type,
  collectgarbage = safe_collectgarbage, load = safe_load, loadstring = safe_loadstring, pcall = safe_pcall, xpcall = safe_xpcall, unpack = host.standard.unpack,
}

host.cmsgpack._NAME = "cmsgpack"

-- For each library, the metatable through which scripts read it.
local libraries = {}
for name, library in pairs({
  bit = host.bit, cjson = cjson, cmsgpack = host.cmsgpack, coroutine = coroutine, math = math, redis = redis, server = redis, string = string,
  struct = host.struct, table = table,
}) do
  libraries[name] = { __index = library, __metatable = false }
end

local function refuse_read(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end

local function refuse_write()
  error("Attempt to modify a readonly table", 2)
end

-- True while the code of a library runs, outside of its functions.
local is_loading = false

local environment_rules = { __newindex = refuse_write, __metatable = false }

-- A script gets its own empty table in front of each library, so that its changes do not reach other scripts. A library that is being loaded gets
-- nothing, as in Redis. So it registers the same functions each time.
function environment_rules.__index(variables, name)
  local value = name == "_G" and variables or globals[name] or libraries[name] and setmetatable({}, libraries[name])
  if is_loading or not value then error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2) end
  rawset(variables, name, value)
  return value
end

-- Stored functions ---------------------------------------------------------------------------------------------------

local loading_rules = { __index = setmetatable(loading_redis, { __index = refuse_read }), __newindex = refuse_write, __metatable = false }

local function load_library(library, register)
  local api = setmetatable({ register_function = register }, loading_rules)
  rawset(environment, "redis", api)
  rawset(environment, "server", api)
  is_loading = true
  library()
  is_loading = false
  rawset(environment, "redis", nil)
  rawset(environment, "server", nil)
end

-- Returns the only function among the named arguments of `redis.register_function`.
local function named_callback(arguments)
  for _, value in next, arguments do
    if type(value) == "function" then return value end
  end
end

-- Returns the function that `library` registers after `position` others.
local function find_function(library, position)
  local found
  load_library(library, function(first, callback)
    if not is_loading then fail("redis.register_function can only be called on FUNCTION LOAD command") end
    if position == 0 then found = callback or named_callback(first) end
    position = position - 1
  end)
  return found
end

-- Running a script ---------------------------------------------------------------------------------------------------

local NO_VARIABLES, line = {}, nil

local function remember_line(problem)
  line = host.current_line()
  return problem
end

-- Calls `body` while `code` has the global `variables`. Returns true and the result, or false, the error and its line.
local function protect(code, variables, body)
  environment = setmetatable(variables, environment_rules)
  is_loading, line = false, nil
  setfenv(code, environment)
  local is_ok, result = xpcall(body, remember_line)
  -- The compiled code is kept. It must not keep its variables in memory.
  setfenv(code, NO_VARIABLES)
  environment = nil
  return is_ok, result, line
end

-- Takes the results of `protect`, and passes a script's result to the host.
local function finish(is_ok, result, error_line)
  if not is_ok then return false, result, error_line end
  host.set_result(result)
  return true
end

-- Runs the script `code`. With a `position`, `code` is a library, and this runs one of its functions.
local function run(code, position)
  local keys, arguments = host.inputs()
  reset_cjson()
  if not position then return finish(protect(code, { KEYS = keys, ARGV = arguments }, code)) end
  return finish(protect(code, {}, function() return find_function(code, position)(keys, arguments) end))
end

local function register_functions(library, register)
  return protect(library, {}, function() load_library(library, register) end)
end

return run, register_functions
