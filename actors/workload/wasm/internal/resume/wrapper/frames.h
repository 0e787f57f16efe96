// These are the declarations for the files that run the program.
typedef unsigned char u8;
typedef unsigned int u32;
typedef unsigned long long u64;
typedef long long i64;

#define INLINE static inline __attribute__((always_inline))
#define AT(type, address) (*(type *)(address))
#define EXPORT(name) __attribute__((export_name(#name), noinline)) name

#include "wrapper.h"

u32 RESUME(alloc)(u32 size);           // the program's shardy_alloc
u64 RESUME(run)(u32 input, u32 size);  // its shardy_run
u32 RESUME(run_number)(void);          // the number of that function in a frame
i64 RESUME(fuel)(void);
void RESUME(set_fuel)(i64);
u32 RESUME(stopped)(void);
void RESUME(set_stopped)(u32);
u32 RESUME(cursor)(void);
void RESUME(set_cursor)(u32);
void RESUME(enter)(u32 function, u32 site); // resumes the frame in CURRENT, and stores its results in RESULTS

struct __attribute__((packed)) frame {
  u32 function, site, size; // the size includes this header
};

// resume runs frames until the program ends, or stops for a pause or a segment. It returns the address of the remaining ones.
u32 resume(u32 pending);

INLINE u64 max(u64 a, u64 b) { return a > b ? a : b; }
INLINE u32 min(u32 a, u32 b) { return a < b ? a : b; }

// copy returns the end of the copy.
INLINE u32 copy(u32 to, u32 from, u32 size) {
  __builtin_memmove((void *)to, (void *)from, size);
  return to + size;
}

static inline void clear(u32 from, u32 end) {
  if (from < end) __builtin_memset((void *)from, 0, end - from);
}

// move leaves zeros where the bytes were.
static inline void move(u32 to, u32 from, u32 size) {
  copy(to, from, size);
  clear(from, min(from + size, to));
  clear(max(from, to + size), from + size);
}

static inline void charge(u64 cost) {
  set_fuel(fuel() - cost);
  if (fuel() < 0) __builtin_trap();
}

INLINE void check_frame(struct frame f, u32 space) {
  if (!f.site || f.size < sizeof f || f.size > min(MAX_FRAME, space)) reject();
}

// resume_pending runs the first pending frame, and returns the address of the next.
INLINE u32 resume_pending(u32 pending) {
  struct frame f = AT(struct frame, pending);
  check_frame(f, FRAMES_END - pending);
  move(CURRENT, pending, f.size);
  pending += f.size;
  if ((pending == FRAMES_END) != (f.function == run_number())) reject();
  enter(f.function, f.site);
  return pending;
}

// make_pending puts the frames of a stop before the pending ones, and returns their address.
INLINE u32 make_pending(u32 pending) {
  if (cursor() > pending) reject();
  u32 size = cursor() - FRAMES;
  move(pending - size, FRAMES, size);
  return pending - size;
}
