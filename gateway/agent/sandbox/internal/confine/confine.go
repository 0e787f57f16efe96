// Package confine takes away the calling process's access to the rest of a Linux machine. The
// process keeps its memory, its threads and the descriptors that it has opened itself.
//
// Both mechanisms apply to all threads and cannot be undone. [Seccomp] alone is a complete barrier.
// [Landlock] is an independent second one, and MUST be applied first, because Seccomp forbids its
// system calls.
package confine
