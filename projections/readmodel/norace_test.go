//go:build !race

package readmodel

// raceDivisor divides the length of the longer scenarios.
const raceDivisor = 1
