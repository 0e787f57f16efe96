// Package soaktest chooses how much work a test does. There are three levels:
//
//   - go test -short runs the quick tests with few iterations.
//   - go test runs every kind of test at a moderate size.
//   - SOAK_TESTS=1 go test adds the long runs and uses the full sizes.
//
// It also decides what happens to a test whose tools are missing; see [Need]. leaktest.go checks that the tests of a
// package leak no goroutines.
//
// This package is not offered to other programs, and may change in any release.
package soaktest

import (
	"os"
	"testing"
)

// Enabled reports whether the long runs are requested. The -short flag takes precedence.
func Enabled() bool { return os.Getenv("SOAK_TESTS") != "" && !testing.Short() }

// Only skips the test unless the long runs are requested.
func Only(t testing.TB) {
	t.Helper()
	if !Enabled() {
		t.Skip("this is a long run; set SOAK_TESTS=1 to include it")
	}
}

// SkipShort skips the test under -short.
func SkipShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("this test is too slow for -short")
	}
}

// SkipRace skips the test under the race detector. It is for slow tests whose concurrent code is
// covered by quicker ones, or runs in a binary that is built without the detector.
func SkipRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("this test is slow, and runs only without the race detector")
	}
}

// Size returns the argument for the current level, such as a number of seeds or iterations.
func Size[T any](short, normal, soak T) T {
	switch {
	case testing.Short():
		return short
	case Enabled():
		return soak
	default:
		return normal
	}
}
