// The temporary memory of the float32 steps.
//
// A step that a native worker computes MUST leave the same memory as this program, because a malformed plan might read
// any of it and so make honest workers disagree. Both therefore clear the temporary memory and the stack that the step
// may have used. gateway/agent/sandbox/internal/native repeats this layout.
enum {
  ROWS = 4, PANEL = 8, // the sums of a product that are accumulated in registers
  DEPTH = 192,         // terms per block of a product; their packed inputs stay in the first-level cache
  WIDTH = 1024,        // the most columns per block
  SIDE = 6,            // the most points along one axis of a Winograd tile
  CHUNK = 64,          // channels of a tile that are transformed at once
  BAND = 1 << 15,      // bandSize in plan/convolve.go
  STEP_STACK = 1024,   // bytes
};

typedef struct {
  f32 zeroes[WIDTH + SLACK]; // the padding outside an image, and a missing bias; never written
  struct {
    m4 packed[ROWS * DEPTH]; // the inputs of four rows, interleaved, each splatted to a vector
    f32 last_panel[ROWS][PANEL];
  } product;
  struct {
    f32 half_transformed[SIDE][SIDE][CHUNK];
    f32 outside[WIDTH]; // receives the pixels beyond the edge of the image
  } tile;
  f32 band[BAND];
} Temporary;

#define TEMPORARY ((Temporary *)(PLAN - (256 << 10)))
#define ZEROES TEMPORARY->zeroes
#define PACKED TEMPORARY->product.packed
#define CLEAR(part) __builtin_memset(&TEMPORARY->part, 0, sizeof TEMPORARY->part)
_Static_assert(sizeof(Temporary) <= 256 << 10, "the temporary memory lies below the plan");
