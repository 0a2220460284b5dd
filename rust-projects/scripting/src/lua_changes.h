/* Changes Lua 5.1.5 so that none of its operations takes minutes: the time limit cannot interrupt one. lua.h includes this file as LUA_USER_H. */

/* The garbage collector searches `__mode` for 'k' and 'v' once per table, and a script can make this string megabytes long. Search only the first
 * eight bytes. */
#ifdef lgc_c
#undef strchr
#define strchr(mode, letter) memchr(mode, letter, strnlen(mode, 8))
#endif

/* Hash tables depend on a random secret, so that a script cannot choose keys that collide. Otherwise two kinds of operations could be slow:
 * - A resize inserts all keys of a table again. A script can choose keys that collide only at the new size.
 * - table.concat and the compiler look up many short strings in the table of all strings.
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

/* Returns the hash for the table of all strings. Long strings keep Lua's `hash`, which reads only some bytes, and get other buckets than short ones. */
static uint64_t string_hash(const char *text, size_t length, unsigned int hash) {
  uint64_t bits = scramble(length);
  if (length > 64) return scramble(hash) | 1;
  for (size_t at = 0; at < length; at += 8) {
    uint64_t word = 0;
    memcpy(&word, text + at, length - at < 8 ? length - at : 8);
    bits = scramble(bits ^ word);
  }
  return bits << 1;
}

/* `luaS_resize` has the string in `p`. The other functions have it in `str` and `l`. These definitions stand in for the missing variables. */
static const void *const p = NULL;
static const char *const str = NULL;
static const size_t l = 0;
#define lmod(hash, size) \
  ((p ? string_hash(getstr((const TString *)p), ((const TString *)p)->tsv.len, hash) : string_hash(str, l, hash)) & ((size) - 1))

#endif
#endif
