//go:build race

package site

// buildFlags make the processes look for races when the tests do.
var buildFlags = []string{"-race"}

// Slow says that times mean nothing.
const RaceEnabled = true
