-- The library `cjson`: its settings, around the encoder and the decoder in json.rs.

local codec, null, max_depth = ...
local encode, decode = codec.encode, codec.decode

local DEFAULTS = {
  converts_sparse = false, sparse_ratio = 2, sparse_safe = 10, precision = 14, keeps_buffer = true,
  encode_depth = max_depth, decode_depth = max_depth, encodes_invalid = false, decodes_invalid = true,
}

local function integer(min, max)
  return function(value)
    local number = tonumber(value)
    if number and number >= min and number <= max then return math.floor(number) end
    error(string.format("bad argument to a setting of cjson (expected integer between %d and %d)", min, max), 3)
  end
end

-- Accepts true, false, and the keys of `words`.
local function switch(words)
  return function(value)
    if type(value) == "boolean" then return value end
    if words[value] ~= nil then return words[value] end
    error("bad argument to a setting of cjson (invalid option)", 3)
  end
end

local on_or_off, count, depth = switch({ on = true, off = false }), integer(0, 2 ^ 31 - 1), integer(1, 2 ^ 31 - 1)

-- For each function, the settings that its arguments change, and how they are checked.
local OPTIONS = {
  encode_sparse_array = { { "converts_sparse", on_or_off }, { "sparse_ratio", count }, { "sparse_safe", count } },
  encode_max_depth = { { "encode_depth", depth } },
  decode_max_depth = { { "decode_depth", depth } },
  encode_number_precision = { { "precision", integer(1, 14) } },
  encode_keep_buffer = { { "keeps_buffer", on_or_off } },
  encode_invalid_numbers = { { "encodes_invalid", switch({ on = true, off = false, null = "null" }) } },
  decode_invalid_numbers = { { "decodes_invalid", on_or_off } },
}

-- Returns a library with settings of its own, and a function that resets them.
local function create()
  local library = { _NAME = "cjson", _VERSION = "2.1.0", null = null }
  -- Stays nil while the script keeps the defaults, so that json.rs need not read the settings.
  local settings

  function library.new() return (create()) end
  function library.encode(value) return encode(value, settings) end
  function library.decode(text) return decode(text, settings) end

  for name, parameters in pairs(OPTIONS) do
    library[name] = function(...)
      settings = settings or setmetatable({}, { __index = DEFAULTS })
      local current = {}
      for position, parameter in ipairs(parameters) do
        local setting, check = unpack(parameter)
        local value = select(position, ...)
        if value ~= nil then settings[setting] = check(value) end
        current[position] = settings[setting]
      end
      return unpack(current)
    end
  end

  return library, function() settings = nil end
end

return create()
