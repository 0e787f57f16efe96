package link

import (
	"encoding/binary"
	"fmt"
	"strings"
)

const (
	// StateGlobal is an exported constant, the address of struct state in host/host.c: after a failed run, whoever ran it
	// finds there how it ended.
	StateGlobal = "__shardy_host"
	// StateBytes is how much lies there.
	StateBytes = 8192

	stderrKeep = 2048 // bytes of standard error, at its beginning and at its end
	stateHead  = 64
)

// End is how a program ended that did not succeed.
type End struct {
	Why    string // empty: a trap of the program's own
	Errors string // standard error: the beginning and the end
}

var hostFailures = map[uint32]string{
	1: "more standard output than a job may have: the size of its chunk and 4 MiB, at most 16 MiB",
	2: "chunk and program do not fit into the memory: cut smaller chunks, or give it more with --memory",
	4: "the job came without the files of --data, or with other ones",
	3: "calls deeper than 1,200: recursion has that limit in programs not compiled by Go",
}

// ReadEnd reads a job's state after it has trapped. Any bytes will do: a program may have written over them.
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
