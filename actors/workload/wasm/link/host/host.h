// The deterministic WASI preview 1 host that is linked into a program. Clocks follow the fuel, their origins and
// random numbers derive from the chunk, standard input is the chunk and standard output is the result. The host must
// not need a stack, a table or any data other than that of TEXT.
//
// From address 0 upwards, the memory holds the program's own memory, free space, the heap of the host (heap.c), the input,
// the image that the linker has prepared (image.go) and `struct state`. The program and the heap grow towards each other.
//
// Any change to the compiled host changes the names of newly admitted programs and requires a new wasm.RewriterVersion.
// gateway/agent/sandbox/wasi_test.go compares every call with other hosts and lists the deliberate differences.
typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;
typedef long long i64;

#define IMPORT(name) __attribute__((import_module("link"), import_name(name)))
#define CONSTANT(name) IMPORT(name) __attribute__((const))
#define EXPORT(name) __attribute__((export_name(name)))
#define INLINE static inline __attribute__((always_inline))
#define NOINLINE __attribute__((noinline))
#define NORETURN __attribute__((noreturn))

// The linker replaces calls to these imports with constants or inline code, such as a call to the program's _start.
CONSTANT("base") u32 base(void);         // address of the state, at the top of the memory
CONSTANT("image") u32 image(void);       // address of the image, below the state
CONSTANT("top") u32 top(void);           // end of the input, below the image and any stack that the linker has moved
CONSTANT("texts") u32 texts(void);       // distance by which the linker has moved the host's strings
CONSTANT("pages") u32 first_pages(void); // the program's initial memory size
CONSTANT("most") u32 most_pages(void);   // the program's maximum memory size, or 0 if it has none
IMPORT("shared") u32 shared_address(void); // where the program wants its shared data, or 0; see sharedExport in link.go
IMPORT("fuel") u64 fuel_used(void);        // fuel since the call of start
IMPORT("start") void start(void);
IMPORT("exited") void set_exited(void); // sets the global that makes every function return

// TEXT yields the address of a zero-terminated string.
#define TEXT(s) ({ static const char text[] __attribute__((section("texts"), aligned(1))) = s; (u32)text + texts(); })

enum {
  SUCCESS = 0, BADF = 8, EXIST = 20, INVAL = 28, ISDIR = 31, MFILE = 33, NAMETOOLONG = 37, NOENT = 44, NOTDIR = 54, NOTEMPTY = 55,
  ROFS = 69, SPIPE = 70,
};
enum { DEVICE = 2, DIRECTORY = 3, FILE = 4 }; // file types
enum { KEEP = 2048, FDS = 256, NAME_MAX = 255, CAUSE_MAX = 256, NOTE_MAX = 220, EXCERPT = 640 };

// A buffer is a range of bytes. It is a region of the heap if its capacity is not 0, and any allocation may then move it.
// Otherwise its bytes lie in the image or the input, and resize copies them into the heap.
struct buffer {
  u32 at, size, capacity;
};

// A node is a file or a directory. Nodes are known by their numbers, because their addresses may change with any allocation.
struct node {
  struct buffer content; // for a directory, an array of slots: each is a child's number, or VACANT and the next vacancy
  struct buffer name;
  u32 parent;    // NOTHING once the node has been removed
  u32 slot;      // index in the parent's slots; for an unused node, the next unused one
  u32 branch[2]; // children in the search tree of all names; see find in tree.c
  u32 children;  // number of slots that are in use
  u32 vacancy;   // 1 + the index of a vacant slot, or 0
  u16 opened;    // number of descriptors that refer to the node
  u8 type, flags;
};
_Static_assert(sizeof(struct node) == 52, "image.go encodes nodes");
#define VACANT 0x80000000u

// Flags of a node. The content of a SHARED file is at an offset in the shared data. A STREAM cannot be read or rewound.
// A GIVEN node is the working directory's copy of one in /data or in the chunk, and has been neither changed nor
// moved. Its content is still that of the original, so adopt must precede any change.
enum { MUTABLE = 1, SHARED = 2, STREAM = 4, GIVEN = 8 };

// The nodes that every image begins with. Without the setting for output files, OUT has no parent.
enum { NOTHING, ROOT, STDIN, STDOUT, STDERR, NUL, OUT, DEV, TMP, RANDOM, URANDOM, FIXED_NODES };

// image.go writes this header, which is followed by the nodes that exist at the start.
struct image {
  struct strings { u32 count, size, at; } args, env; // zero-terminated strings
  u32 flags;
  u32 shared; // size of the shared data, which precedes the chunk in the input
  u32 count;  // number of nodes
  u32 names;  // root of the search tree of all names
  u8 ok[32];  // a bit for each exit status that counts as success
  struct node nodes[];
};
_Static_assert(sizeof(struct image) == 72, "image.go encodes the header");

// Flags of the image. The chunk of a BATCHED program may hold several calls, whose results must not depend on each
// other: its clocks only count their readings, and it has no random devices and no excerpt of its output. The program
// can clear that flag; see UNBATCH in clock.c. An INITIALISER runs before a snapshot is taken.
enum { CHUNK_ENV = 1, OUTPUT_FILES = 2, BATCHED = 4, INITIALISER = 8, KEEP_STDERR = 16 };

// The extras follow the nodes, because the header must stay readable for version7.wasm.
struct __attribute__((packed, aligned(4))) extras {
  u64 elapsed;         // for a snapshot, the initialiser's last value of state.elapsed
  u32 data, nested;    // the directories /data and /data/data if the latter exists, and otherwise NOTHING
  u32 work;            // the working directory, which is / or /work
  u8 covered[EXCERPT]; // the bytes of standard error that the excerpt has overwritten
};
_Static_assert(sizeof(struct extras) == 660, "image.go encodes the extras");

struct __attribute__((packed, aligned(4))) descriptor {
  u64 at; // the file offset, which may lie past the end
  u32 node : 26, append : 1, nonblock : 1, readable : 1, writable : 1, preopened : 1; // 3.5 GiB hold fewer than 2^26 nodes
};

// A new field that holds an address must be added to wrapper/relocate.c of package resume.
// Workers of every release read exited, code, errors, refused, head, tail and cause (state.go), so those must stay where they are.
struct state {
  u32 exited, code;   // whether proc_exit was called with a failing status, and the status
  u32 errors;         // size of the text of errors.c: the first KEEP are in head, the last KEEP of the others in tail
  u32 shared;         // address of the shared data
  u32 input, size;    // address and size of the chunk, including its header
  u32 floor, ceiling; // bounds of the heap
  u32 dirty;          // the lowest floor so far; free space below it is still zero
  u32 pages, most;    // the memory size as the program sees it, and the size that the host has space for
  u32 refused;        // failure reason if the host itself trapped, or 0
  u64 elapsed, seed;  // nanoseconds since the start, as of the last use of a clock; the state of random_get
  u8 head[KEEP], tail[KEEP];
  struct descriptor fds[FDS];
  u32 seeded;          // whether seed has been derived from the chunk
  struct strings env;  // the chunk's environment variables
  u32 tightness;       // a region that grows gets its size >> (1 + tightness) as spare capacity
  struct buffer nodes; // the nodes that the program has created
  u32 unused;          // the first of those that can be used again, or NOTHING
  // walk leaves the last element of a path here, with the directory in which it was sought and whether a slash follows it.
  u32 directory, name, name_size, slash;
  u8 note[NOTE_MAX + 1]; // describes the last call that was denied; zero-terminated
  u8 changed;            // whether the program has changed the file system
  u8 binary, open_line;  // whether standard output is not text, and whether standard error ends within a line
  u32 written, excerpt;  // size of standard error; position of the excerpt after its heading, or 0
  u64 waited;            // nanoseconds that have passed without using fuel
  u64 hash;              // of the chunk, or 0 before it is needed
  u8 read_date;          // whether an initialiser has been warned of that
  struct strings args;   // the chunk's arguments
  u8 cramped;            // whether the size of the memory has affected the program or the heap
  u8 padding[379];
  u32 cause_size;
  u8 cause[CAUSE_MAX];
};
_Static_assert(sizeof(struct state) == 8192, "the state must have StateBytes");
_Static_assert(__builtin_offsetof(struct state, refused) == 44 && __builtin_offsetof(struct state, head) == 64 &&
                   __builtin_offsetof(struct state, cause) == 8192 - CAUSE_MAX, "workers rely on these offsets");
_Static_assert(__builtin_offsetof(struct state, pages) == 36 && __builtin_offsetof(struct state, seeded) == 7232 &&
                   __builtin_offsetof(struct state, changed) == 7505 && __builtin_offsetof(struct state, elapsed) == 48,
               "snapshot.go reads these fields");

#define S ((volatile struct state *)base())
#define IMAGE ((volatile struct image *)image())
#define EXTRAS ((volatile struct extras *)&IMAGE->nodes[IMAGE->count])
#define WORK (EXTRAS->work)
#define AT(type, p) (*(volatile type *)(p))

INLINE volatile struct node *N(u32 node) {
  u32 fixed = IMAGE->count;
  return node < fixed ? &IMAGE->nodes[node] : (volatile struct node *)S->nodes.at + (node - fixed);
}
#define SLOT(directory, i) AT(u32, N(directory)->content.at + 4 * (i))

INLINE u32 min(u32 a, u32 b) { return a < b ? a : b; }
INLINE void move(u32 to, u32 from, u32 n) { __builtin_memmove((void *)to, (void *)from, n); }
INLINE void zero(u32 at, u32 n) { __builtin_memset((void *)at, 0, n); }
INLINE u32 node_of(u32 fd) { return fd < FDS ? S->fds[fd].node : NOTHING; }
INLINE u32 is_directory(u32 node) { return N(node)->type == DIRECTORY; }
INLINE u32 is_random(u32 node) { return node == RANDOM || node == URANDOM; }

// clock.c
u32 random_get(u32 p, u32 n);

// errors.c
void keep_errors(u32 from, u32 size);
void keep_output(u32 added);
void remove_excerpt(void);

// failure.c
enum { OUTPUT = 1, MEMORY = 2, DEPTH = 3, NO_SHARED_DATA = 4, OTHER = 5 }; // reasons; see hostFailures in state.go
NORETURN void refuse(u32 reason, u32 text);
NORETURN void fail_with_status(u32 status);
void note(u32 text);
void note_path(u32 absolute, u32 path, u32 size, u32 reason);

// header.c
u32 read_header(void);
void list_entries(volatile struct strings *strings, u32 v, u32 buf);

// heap.c. An owner identifies a buffer. wrapper/heap.c of package resume also walks the heap.
struct trailer {
  u32 owner, capacity;
};
enum { TRAILER = sizeof(struct trailer) };
#define TRAILER_AT(p) ((volatile struct trailer *)(p))
enum { HOLE, NODES };
INLINE u32 content_of(u32 node) { return 2 * node; }
INLINE u32 name_of(u32 node) { return 2 * node + 1; }
__attribute__((unused)) static volatile struct buffer *buffer_of(u32 owner) {
  return owner == NODES ? &S->nodes : owner & 1 ? &N(owner / 2)->name : &N(owner / 2)->content;
}
void allocate(u32 owner, u32 capacity);
void resize(u32 owner, u64 size);
void release(u32 owner);
u32 vacate(u32 limit);
void sink(u32 owner);

// tree.c
u32 child(u32 directory, u32 name, u32 size);
u32 create(u32 directory, u32 name, u32 size, u32 type);
void attach(u32 node, u32 directory, u32 name, u32 size);
void detach(u32 node);
void collect(u32 node);
void adopt(u32 node, u64 limit);
u32 successor(u32 node, u32 top);

// descriptor.c
void open_as(u32 fd, u32 node, u32 readable, u32 writable);
u32 fd_fdstat_set_flags(u32 fd, u32 flags);
u32 stat(u32 node, u32 p);

// archive.c
u32 write_archive(void);
void report_discarded_files(void);
