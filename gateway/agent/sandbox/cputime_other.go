//go:build !linux

package sandbox

import "time"

// Only Linux limits the CPU time of a request. Elsewhere, the parent's timeouts end it.

func limitCPU(uint64) error { return nil }

const hasCPUClock = false

func processCPUTime(int) time.Duration { return 0 }

// reniceSession does nothing, because only Linux schedules by session.
func reniceSession(int, int) (again bool) { return false }
