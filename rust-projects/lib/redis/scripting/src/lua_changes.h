/* Changes Lua 5.1.5 so that none of its operations takes minutes: the time limit cannot interrupt one. lua.h includes this file as LUA_USER_H. */

/* The garbage collector searches `__mode` for 'k' and 'v' once per table, and a script can make this string megabytes long. Search only the first
 * eight bytes. */
#ifdef lgc_c
#undef strchr
#define strchr(mode, letter) memchr(mode, letter, strnlen(mode, 8))
#endif

/* Hash tables depend on a random secret, so that a script cannot choose keys that collide. Otherwise two kinds of operations could be slow:
 * - A resize inserts all keys of a table again. A script can choose keys that collide only at the new size.
 * - The compiler and functions such as table.concat look up thousands of strings in the table of all strings.
 *
 * The macros below replace expressions in ltable.c and lstring.c, and use the local variables there.
 */
#if defined(ltable_c) || defined(lstring_c)

#include <stdint.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

typedef LUA_NUMBER lua_Number;
#include "lobject.h"
#undef lmod

static uint64_t secret[2];

__attribute__((constructor)) static void create_secret(void) {
  if (getentropy(secret, sizeof secret) != 0) abort();
}

/* Mixes `bits` with the secret, in two rounds of the finalizer of SplitMix64. */
static uint64_t scramble(uint64_t bits) {
  for (int round = 0; round < 2; round++) {
    bits ^= secret[round];
    bits = (bits ^ bits >> 30) * 0xbf58476d1ce4e5b9;
    bits = (bits ^ bits >> 27) * 0x94d049bb133111eb;
    bits ^= bits >> 31;
  }
  return bits;
}

#ifdef ltable_c

/* Small tables keep Lua's usual order of keys. */
#define scramble_if_large(t, bits) (sizenode(t) > 1024 ? scramble(bits) : (bits))

/* Splits a number into the two words whose sum is its hash in the table `t`. */
static void split_number(const Table *t, unsigned int words[2], const lua_Number *number) {
  uint64_t bits;
  memcpy(&bits, number, sizeof bits);
  bits = scramble_if_large(t, bits);
  memcpy(words, &bits, sizeof bits);
}

/* `hashnum` uses the first macro for numbers, and `hashpow2` uses the second for strings. */
#undef memcpy
#define memcpy(words, number, size) split_number(t, words, number)
#define lmod(hash, size) (scramble_if_large(t, hash) & ((size) - 1))

#else

/* Hashes all bytes of a string with the secret. Each step is that of wyhash. */
static uint64_t hash_bytes(const char *text, size_t length) {
  uint64_t bits = scramble(length);
  for (size_t at = 0; at < length; at += 16) {
    uint64_t words[2] = {0, 0};
    if (length - at >= 16) memcpy(words, text + at, 16);
    else memcpy(words, text + at, length - at);
    __uint128_t product = (__uint128_t)(words[0] ^ secret[0]) * (words[1] ^ bits);
    bits = (uint64_t)product ^ (uint64_t)(product >> 64);
  }
  return scramble(bits);
}

/* Returns the hash for the table of all strings. `hash` is stored in the string. For a short string it keeps Lua's value, which decides the order of
 * keys. For a long string it is replaced at the lookup, so that the string is read only once. */
static uint64_t string_hash(const char *text, size_t length, unsigned int *hash, int is_lookup) {
  if (length <= 64) return hash_bytes(text, length);
  if (is_lookup) *hash = hash_bytes(text, length);
  return scramble(~(uint64_t)*hash);
}

/* `luaS_resize` has the string in `p`. The other functions have it in `str` and `l`. Only the lookup in `luaS_newlstr` has a `step`, which is positive.
 * These definitions stand in for the missing variables. */
static const void *const p = NULL;
static const char *const str = NULL;
static const size_t l = 0, step = 0;
#define lmod(hash, size) \
  ((p ? string_hash(getstr((const TString *)p), ((const TString *)p)->tsv.len, &hash, 0) : string_hash(str, l, &hash, step > 0)) & ((size) - 1))

#endif
#endif
