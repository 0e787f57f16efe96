//go:build race

package soaktest

// Race reports whether the tests run with the race detector.
const Race = true
