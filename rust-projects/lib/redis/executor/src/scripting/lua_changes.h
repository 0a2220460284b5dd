/* Changes to Lua 5.1.5. lua.h includes this file as LUA_USER_H. The macros replace parts of one of
 * Lua's source files each, and use the local variables there. */

/* string.gsub keeps such a buffer on the stack, and can be nested 200 times. */
#undef LUAL_BUFFERSIZE
#define LUAL_BUFFERSIZE 1024

/* A short pattern can need exponential time, and a long one deep recursion. Each step of Lua's
 * matcher begins with a `switch`, so depth and time are checked there. */
#ifdef lstrlib_c

#define MAX_MATCHER_STACK_BYTES 65536
#define STEPS_BETWEEN_CHECKS 4096

/* The matcher's state, which lies on the stack of its caller. Null in all other functions. */
static struct MatchState *const ms = NULL;
static __thread unsigned int steps;

#define check_step() \
  ({ \
    if (ms && (char *)ms - (char *)__builtin_frame_address(0) > MAX_MATCHER_STACK_BYTES) \
      luaL_error(ms->L, "pattern too complex"); \
    if (ms && ++steps % STEPS_BETWEEN_CHECKS == 0) { \
      luaL_checkstack(ms->L, 1, "pattern too complex"); \
      lua_getfield(ms->L, LUA_REGISTRYINDEX, "check_time"); \
      lua_call(ms->L, 0, 0); \
    } \
  })
#define switch(value) switch (check_step(), (value))

#endif

/* A few instructions can allocate many MiB. So the hook that checks the limits also runs after each
 * large allocation. The only assertions of this file are those of `luaM_realloc_`. */
#ifdef lmem_c

#define LARGE_BLOCK_BYTES 8192

typedef LUA_NUMBER lua_Number;
#include "llimits.h"

#undef lua_assert
#define lua_assert(condition) (nsize >= LARGE_BLOCK_BYTES ? L->hookcount = 1 : 0)

#endif

/* Lua hashes only about 32 bytes of a long string, so similar JSON records all collide. Hash every
 * byte instead. A short string keeps Lua's hash, which decides the order of a table's keys. */
#ifdef lstring_c

#include <stdint.h>

typedef LUA_NUMBER lua_Number;
#include "lobject.h"

static unsigned int hash_all_bytes(const char *text, size_t length) {
  uint64_t hash = length, word;
  for (size_t at = 0; at < length; at += 8) {
    /* The last word may overlap the one before it. */
    memcpy(&word, text + (at + 8 <= length ? at : length - 8), 8);
    hash = (hash ^ word) * 0x9e3779b97f4a7c15;
    hash ^= hash >> 32;
  }
  return (hash * 0x9e3779b97f4a7c15) >> 32;
}

/* `luaS_newlstr` has hashed every `step`-th of the `l` bytes at `str`. In the other functions,
 * these definitions stand in for its variables. */
static const char *const str = NULL;
static const size_t l = 0, step = 0;
#undef lmod
#define lmod(hash, size) ((step > 1 ? (hash = hash_all_bytes(str, l)) : hash) & ((size) - 1))

#endif
