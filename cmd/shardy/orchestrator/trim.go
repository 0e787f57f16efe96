//go:build cgo && linux

package orchestrator

/*
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>
#endif

static void trim(void) {
#ifdef __GLIBC__
	malloc_trim(0);
#endif
}
*/
import "C"

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// trimEvery is the interval at which the free memory of the C allocator is returned.
const trimEvery = 2 * time.Second

// trimMemory returns the free memory of the C allocator to the operating system, until ctx is done.
//
// Pebble allocates its caches with malloc, from whichever thread runs a goroutine. glibc has up to eight arenas for
// each core, and each would keep the most memory that it has ever held, which adds up to several times the caches.
func trimMemory(ctx context.Context) {
	for ctxtime.Sleep(ctx, trimEvery) == nil {
		C.trim()
	}
}
