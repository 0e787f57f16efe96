package interpreter

import (
	"regexp"
	"strconv"
)

// Failure describes a sample that a plan cannot compute, for example because it has an index that
// is out of range. The program reports it on standard error and exits with status 1.
type Failure struct {
	Sample  int // position in the program's input, from 0
	Node    int // index in plan.Plan.Nodes
	Message string
}

var failureLine = regexp.MustCompile(`(?m)^sample (\d{1,9}), node (\d{1,9}): ([ -~]+)$`)

// ParseFailure finds a failure in the program's standard error. If the text comes from a worker,
// the caller must check that the indices are in range.
func ParseFailure(stderr string) (f Failure, ok bool) {
	m := failureLine.FindStringSubmatch(stderr)
	if m == nil {
		return f, false
	}
	f.Sample, _ = strconv.Atoi(m[1]) // nine digits cannot overflow
	f.Node, _ = strconv.Atoi(m[2])
	f.Message = m[3]
	return f, true
}
