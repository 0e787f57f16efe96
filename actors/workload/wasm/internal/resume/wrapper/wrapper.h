// These are the declarations that the files of the wrapper share.

// wrapper.go replaces the calls of the imports from this module.
#define RESUME(name) __attribute__((import_module("resume"), import_name(#name))) name

u32 RESUME(workspace)(void);                         // its address, which is also the end of the input
__attribute__((noreturn)) void RESUME(reject)(void); // fails because the input is not a valid state

enum { KIB = 1024, PAGE = 4 * KIB, MAX_FRAME = 32 * KIB, MAX_FRAMES = 600 * KIB };
#define WASM_PAGES ((u32)__builtin_wasm_memory_size(0))
#define MEMORY_SIZE (WASM_PAGES << 16)
#define PAGES (MEMORY_SIZE / PAGE)
#define BITMAP_SIZE (PAGES / 8)
#define WORKSPACE_SIZE ((10 + WASM_PAGES / 500 + 1) << 16) // see WorkspacePages

// These are the parts of the workspace, which leave at least its last page unused. New frames are written from the start
// of FRAMES, and those that have yet to be resumed lie at its end.
#define CURRENT workspace()
#define RESULTS (CURRENT + MAX_FRAME)
#define FRAMES (RESULTS + PAGE)
#define FRAMES_END (FRAMES + MAX_FRAMES)
#define DIGEST(page) AT(u64, FRAMES_END + 8 * (page))
#define BITMAP (FRAMES_END + 8 * PAGES)

INLINE u32 is_marked(u32 page) { return AT(u8, BITMAP + page / 8) >> page % 8 & 1; }

// heap.c
void pack_heap(void);
void unpack_heap(void);

// relocate.c
enum { TO_STATE, FROM_STATE };
u32 host_start(void);            // the lowest address that the host's heap has reached
u32 is_relocatable(u32 low_end); // low_end is the end of any input in the program's own memory
void relocate(u32 direction);    // converts the host's addresses on the marked pages
