//go:build !race

package site

var buildFlags []string

// RaceEnabled reports whether the tests run with the race detector.
const RaceEnabled = false
