package link

import (
	"encoding/binary"
	"fmt"
	"strings"
)

const (
	// StateGlobal is the name of an exported global that holds the address of struct state
	// in host/host.h. After a run, the caller passes the memory at that address to
	// [ReadEnd]. The global is mutable only so that wasm.Separate counts its value as state.
	StateGlobal = "__shardy_host"
	// StateBytes is the size of the memory reserved for that state.
	StateBytes = 8192

	stderrKeep = 2048 // bytes kept from the start of standard error, and again from its end
	stateHead  = 64
	maxCause   = 256 // the state ends with the length of the cause, in 4 bytes, and this much space for its text
)

// The offsets of the fields of struct state that a snapshot needs, and the size of struct descriptor.
const (
	statePages       = 36
	stateElapsed     = 48
	stateDescriptors = stateHead + 2*stderrKeep
	stateSeeded      = stateDescriptors + maxDescriptors*descriptorBytes
	stateChanged     = 7505

	maxDescriptors  = 256
	descriptorBytes = 12
)

// End describes how a program failed.
type End struct {
	Why    string // the reason, or empty if the program trapped and no call had been denied
	Errors string // the start and the end of standard error, and after a failure the end of standard output
}

// outputHeading is the line that precedes the end of standard output in End.Errors.
const outputHeading = "[standard output ends with]\n"

// SplitErrors divides a text like End.Errors into standard error and the end of standard output.
func SplitErrors(text string) (stderr, stdout string) {
	stderr, stdout, _ = strings.Cut(text, outputHeading)
	return stderr, stdout
}

// Cause returns the cause of a run that ended with a trap, given the engine's name for the trap. The
// host does not learn of a trap in the program's own code, and so describes it only as a crash.
func (e End) Cause(trap string) string {
	if note, ok := strings.CutPrefix(e.Why, "the program crashed"); ok || e.Why == "" {
		return trap + note
	}
	return e.Why
}

// hostFailures explains the failures of modules from before wasm.RewriterVersion 6, which record
// only a number.
var hostFailures = map[uint32]string{
	1: "standard output exceeds the limit for a job: the chunk size plus 4 MiB, and at most 16 MiB",
	2: "the chunk and the program do not fit in memory: use smaller chunks or raise --memory",
	4: "the job's shared data is missing or does not match the files given with --data",
	3: "call depth exceeds 1,200, the recursion limit for programs that are not compiled by Go",
}

// ReadEnd decodes the WASI host's state (see [StateGlobal]) after a job has ended. Why is
// meaningful only after a trap. ReadEnd accepts any bytes, because the program may have
// overwritten the state.
func ReadEnd(state []byte) End {
	if len(state) < stateHead+2*stderrKeep {
		return End{}
	}
	word := func(i int) uint32 { return binary.LittleEndian.Uint32(state[4*i:]) }
	var e End
	if exited, code, refused := word(0), word(1), word(11); refused != 0 {
		e.Why = hostFailures[refused]
	} else if exited == 1 && code != 0 {
		e.Why = fmt.Sprintf("exit status %d", int32(code))
	}
	if len(state) >= StateBytes {
		if n := word((StateBytes - maxCause - 4) / 4); n > 0 && n <= maxCause {
			e.Why = strings.ToValidUTF8(string(state[StateBytes-maxCause:][:n]), "?")
		}
	}
	head, tail, n := state[stateHead:stateHead+stderrKeep], state[stateHead+stderrKeep:stateHead+2*stderrKeep], word(2)
	text := string(head) + string(tail)
	switch {
	case n <= 2*stderrKeep:
		text = text[:n]
	default:
		at := n % stderrKeep
		text = string(head) + "\n[...]\n" + string(tail[at:]) + string(tail[:at])
	}
	e.Errors = strings.ToValidUTF8(text, "?")
	return e
}
