package dispatch

import "fmt"

// Memory has the same classes as other sizes, except from 512 MiB to 4 GiB. A power of two would there keep a job with
// 2.5 GiB from every worker, so each class adds memoryStep.
const (
	memoryStep      = 256 << 20
	firstStepped    = 512 << 20
	lastStepped     = 4 << 30
	firstStepClass  = 30 // the size class of firstStepped
	lastStepClass   = firstStepClass + (lastStepped-firstStepped)/memoryStep
	insertedClasses = lastStepClass - (firstStepClass + 3) // The steps replace three doublings.
)

func memoryClassFloor(n uint64) uint8 {
	switch {
	case n <= firstStepped:
		return sizeClassFloor(n)
	case n <= lastStepped:
		return firstStepClass + uint8((n-firstStepped)/memoryStep)
	}
	return sizeClassFloor(n) + insertedClasses
}

func memoryClassCeil(n uint64) uint8 {
	class := memoryClassFloor(n)
	if maxMemoryOf(class) < n {
		class++
	}
	return class
}

// maxMemoryOf returns the largest requirement that a worker of the given memory class meets.
func maxMemoryOf(class uint8) uint64 {
	switch {
	case class <= firstStepClass:
		return maxSizeOf(class)
	case class <= lastStepClass:
		return firstStepped + uint64(class-firstStepClass)*memoryStep
	}
	return maxSizeOf(class - insertedClasses)
}

// memoryObstacle describes the workers that offer less memory than the job needs.
func (j *job) memoryObstacle() string {
	return fmt.Sprintf("with too little memory (the job needs %d MiB; see the worker's --memory)", (j.terms.memory+1<<20-1)>>20)
}
