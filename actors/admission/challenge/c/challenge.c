// This job module implements the benchmarks for admitting a worker. All work depends on the
// nonce, so none can be precomputed.
//
// Input: u32 mode, u32 size, u64 nonce[4]. Output: u64 digest[4].
//
//   - Mode 1 (compute) runs `size` dependent rounds of a 128 x 128 single-precision matrix product.
//   - Mode 2 (memory) fills `size` blocks of 1 KiB and then makes 4,096 dependent look-ups. Each
//     block is derived from its predecessor and from an earlier block chosen by the data, as in
//     Argon2d (RFC 9106).
//
// Modes 3 and 4 are the compute and memory puzzles that actors/admission/puzzle describes, with the same
// sizes. Their input continues with u64 targets[], and their output is u32 positions[]. No branch
// depends on the data, so their fuel follows from the size.
#include "shardy.h"

typedef struct {
  u32 mode, size;
  u64 nonce[4];
  u64 targets[];
} Question;

typedef f32 f32x4 __attribute__((vector_size(16)));

enum { COMPUTE = 1, MEMORY = 2, SIDE = 128, CELLS = SIDE * SIDE, WORDS = 128, PROBES = 4096 };
enum { FIND_TILES = 3, TILE_ROWS = 4, TILE_TARGETS = 16 };
enum { FIND_WORDS = 4, BLOCK_WORDS = 512, WORD_TARGETS = 512, LANES = 8 };

static const u64 golden = 0x9E3779B97F4A7C15ull;

// SplitMix64 (Steele, Lea, Flood 2014).
static u64 state;

static inline u64 random(void) {
  u64 z = state += golden;
  z = (z ^ z >> 30) * 0xBF58476D1CE4E5B9ull;
  z = (z ^ z >> 27) * 0x94D049BB133111EBull;
  return z ^ z >> 31;
}

static inline u64 fold(u64 hash, u64 value) {
  hash = (hash ^ value) * golden;
  return hash ^ hash >> 29;
}

static f32 a[CELLS] __attribute__((aligned(64)));
static f32 b[CELLS] __attribute__((aligned(64)));
static f32 c[CELLS] __attribute__((aligned(64)));

// fill_matrix fills a matrix with random numbers in [-1, 1), multiplied by factor.
static void fill_matrix(f32 *matrix, u32 rows, f32 factor) {
  for (u32 i = 0; i < rows * SIDE; i++) matrix[i] = (f32)((i32)(random() >> 40) - (1 << 23)) * (1.0f / (1 << 23)) * factor;
}

static void multiply(u32 rows) {
  for (u32 i = 0; i < rows; i += 4) {
    for (u32 j = 0; j < SIDE; j += 8) {
      f32x4 sum[4][2] = {0};
      for (u32 k = 0; k < SIDE; k++) {
        f32x4 b0 = *(const f32x4 *)(b + k * SIDE + j), b1 = *(const f32x4 *)(b + k * SIDE + j + 4);
        for (u32 r = 0; r < 4; r++) {
          f32 value = a[(i + r) * SIDE + k];
          f32x4 row = {value, value, value, value};
          sum[r][0] += row * b0;
          sum[r][1] += row * b1;
        }
      }
      for (u32 r = 0; r < 4; r++) {
        *(f32x4 *)(c + (i + r) * SIDE + j) = sum[r][0];
        *(f32x4 *)(c + (i + r) * SIDE + j + 4) = sum[r][1];
      }
    }
  }
}

// compute runs the compute challenge. In each round, the second matrix is seeded by the hash of all
// earlier results. The first matrix is the previous product, clamped so that no value can become
// infinite.
static u64 compute(u64 seed, u32 rounds) {
  state = seed;
  fill_matrix(a, SIDE, 1);
  u64 hash = seed;
  for (u32 round = 0; round < rounds; round++) {
    state = hash ^ round;
    fill_matrix(b, SIDE, 0.15f);
    multiply(SIDE);
    for (u32 i = 0; i < CELLS; i += 2) hash = fold(hash, (u64)f32_bits(c[i]) << 32 | f32_bits(c[i + 1]));
    for (u32 i = 0; i < CELLS; i++) a[i] = c[i] > 1 ? 1 : c[i] < -1 ? -1 : c[i];
  }
  return hash;
}

static void mix(u64 *to, const u64 *before, const u64 *earlier, u64 tweak) {
  for (u32 i = 0; i < WORDS; i += 2) {
    u64 x = ((before[i] ^ earlier[i + 1]) ^ tweak) * golden;
    u64 y = ((before[i + 1] + earlier[i]) ^ x >> 31) * 0xD6E8FEB86659FD93ull;
    x += y >> 27;
    to[i] = x;
    to[i + 1] = y ^ y >> 32;
    tweak = tweak * 5 + y;
  }
}

static u64 fill_memory(u64 seed, u32 blocks) {
  if (blocks == 0 || blocks > 2u << 20) __builtin_trap();
  u64 *memory = shardy_take(blocks * (u32)(WORDS * sizeof(u64)));
  state = seed;
  for (u32 i = 0; i < WORDS; i++) memory[i] = random();
  for (u32 i = 1; i < blocks; i++) {
    u64 *block = memory + i * WORDS;
    const u64 *before = block - WORDS;
    u32 earlier = (u32)((before[0] & 0xffffffffu) * i >> 32);
    mix(block, before, memory + earlier * WORDS, i);
  }
  u64 hash = memory[blocks * WORDS - 1];
  for (u32 probe = 0; probe < PROBES; probe++) {
    const u64 *block = memory + (u32)((hash >> 32) * blocks >> 32) * WORDS;
    hash = fold(hash ^ block[hash % WORDS], block[hash / WORDS % WORDS] + probe);
  }
  return hash;
}

// tile_digest is not inlined, because browsers switch to optimised code only when a function is called.
__attribute__((noinline)) static u64 tile_digest(u64 hash) {
  state = hash;
  fill_matrix(a, TILE_ROWS, 1);
  multiply(TILE_ROWS);
  for (u32 i = 0; i < TILE_ROWS * SIDE; i += 2) hash = fold(hash, (u64)f32_bits(c[i]) << 32 | f32_bits(c[i + 1]));
  return hash;
}

static u64 find_tiles(u64 seed, u32 tiles, const u64 *targets) {
  u32 *found = shardy_take(TILE_TARGETS * sizeof(u32));
  state = seed;
  fill_matrix(b, SIDE, 1);
  for (u32 tile = 0; tile < tiles; tile++) {
    u64 digest = tile_digest(fold(seed, tile));
    for (u32 t = 0; t < TILE_TARGETS; t++) found[t] |= digest == targets[t] ? tile + 1 : 0;
  }
  return shardy_output(found, TILE_TARGETS * sizeof(u32));
}

// fill_blocks computes LANES blocks. The table has a row for each offset and a column for each
// block, so that a search reads consecutive words.
__attribute__((noinline)) static void fill_blocks(u64 *table, u64 seed, u32 first, u32 blocks) {
  static u64 words[BLOCK_WORDS][LANES];
  for (u32 l = 0; l < LANES; l++) table[first + l] = words[0][l] = fold(seed, first + l);
  for (u32 i = 1; i < BLOCK_WORDS; i++) {
    for (u32 l = 0; l < LANES; l++) {
      u64 last = words[i - 1][l];
      table[i * blocks + first + l] = words[i][l] = fold(last + words[(last >> 32) * i >> 32][l], i);
    }
  }
}

__attribute__((noinline)) static u32 search_row(const u64 *row, u32 blocks, u64 chain, u64 target) {
  u32 found = 0;
#pragma clang loop vectorize(disable) unroll_count(LANES)
  for (u32 i = 0; i < blocks; i++) found = fold(chain, row[i]) + row[i] == target ? i : found;
  return found;
}

static u64 find_words(u64 seed, u32 blocks, const u64 *targets) {
  if (blocks == 0 || blocks % LANES || blocks > 1u << 19) __builtin_trap();
  u32 *found = shardy_take(WORD_TARGETS * sizeof(u32));
  u64 *table = shardy_take(blocks * (u32)(BLOCK_WORDS * sizeof(u64)));
  for (u32 first = 0; first < blocks; first += LANES) fill_blocks(table, seed, first, blocks);
  u64 chain = seed;
  for (u32 t = 0; t < WORD_TARGETS; t++) {
    const u64 *row = table + chain % BLOCK_WORDS * blocks;
    u32 block = search_row(row, blocks, chain, targets[t]);
    found[t] = block + 1;
    chain = fold(chain, row[block]);
  }
  return shardy_output(found, WORD_TARGETS * sizeof(u32));
}

u64 SHARDY_EXPORT(shardy_run)(const Question *question, u32 size) {
  u32 targets = question->mode == FIND_TILES ? TILE_TARGETS : question->mode == FIND_WORDS ? WORD_TARGETS : 0;
  if (size != sizeof(Question) + targets * sizeof(u64)) __builtin_trap();
  u64 seed = 0;
  for (u32 i = 0; i < 4; i++) seed = fold(seed, question->nonce[i]);
  u64 hash;
  switch (question->mode) {
  case COMPUTE: hash = compute(seed, question->size); break;
  case MEMORY: hash = fill_memory(seed, question->size); break;
  case FIND_TILES: return find_tiles(seed, question->size * (SIDE / TILE_ROWS), question->targets);
  case FIND_WORDS: return find_words(seed, question->size / (BLOCK_WORDS / WORDS), question->targets);
  default: __builtin_trap();
  }
  u64 *digest = shardy_take(32);
  for (u32 i = 0; i < 4; i++) digest[i] = hash = fold(hash, question->nonce[i] + i);
  return shardy_output(digest, 32);
}
