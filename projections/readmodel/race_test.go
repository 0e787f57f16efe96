//go:build race

package readmodel

// raceDivisor divides the length of the longer scenarios, because SQLite is much slower under the
// race detector.
const raceDivisor = 6
