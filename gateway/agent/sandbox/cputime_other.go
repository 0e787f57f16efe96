//go:build !linux

package sandbox

// Only Linux limits the CPU time of a request. Elsewhere, the parent's timeouts end it.

func limitCPU(uint64) error { return nil }
