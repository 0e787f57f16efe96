//go:build !cgo || !linux

package orchestrator

import "context"

// trimMemory does nothing, because only glibc keeps free memory in many arenas.
func trimMemory(context.Context) {}
