//go:build !race

package readmodel

// effort divides the length of the longer stories.
const raceDivisor = 1
