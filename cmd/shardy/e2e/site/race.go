//go:build race

package site

// buildFlags enables the race detector in the binary when the tests run with it.
var buildFlags = []string{"-race"}

// RaceEnabled reports whether the tests run with the race detector, which makes timings
// unrepresentative.
const RaceEnabled = true
