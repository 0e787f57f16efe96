package sandbox

import (
	"strconv"
	"strings"
)

// MaxTrace is the number of frames that Result.Trace can hold. wazero reports no more.
const MaxTrace = 30

// A tracedTrap is a trap with the indices of the active functions, innermost first.
type tracedTrap struct {
	trap
	functions []uint32
}

func (t tracedTrap) Unwrap() error { return t.trap }

// parseWazeroTrace finds the functions in the text of an error, because wazero offers them in no other form. A function
// without a name, like all those of a linked program, has a line such as "\t.$12(i32) i32".
func parseWazeroTrace(text string) (functions []uint32) {
	for line := range strings.Lines(text) {
		frame, ok := strings.CutPrefix(line, "\t.$")
		number, _, _ := strings.Cut(frame, "(")
		index, err := strconv.ParseUint(number, 10, 32)
		if ok && err == nil {
			functions = append(functions, uint32(index))
		}
	}
	return functions
}
