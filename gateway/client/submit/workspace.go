package submit

import (
	"fmt"
	"io"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// A Workspace is the user's side of a submission: the standard streams, the local files, and the messages that the
// user receives. The zero value has no streams and no cache, and shows nothing.
type Workspace struct {
	// In and Out are the files that have the name "-".
	In  io.Reader
	Out io.Writer
	// InIsTerminal and OutIsTerminal say that a person is at the other end of the stream. The latter needs a Console.
	InIsTerminal, OutIsTerminal bool

	Console Console // may be nil
	// Quiet says that the Console drops status messages. Whatever the user must know then goes into the error.
	Quiet bool
	// GlobalArguments are the words with which a suggested command reaches the same orchestrator.
	GlobalArguments []string
	// CacheDir, if set, implements [Workspace.Cache].
	CacheDir func(name string) string

	Files FileGuard
	Notes []string // messages about input that was skipped or changed
	// OnlyFiles says that the work must follow from the declared input files, without a native compiler or Python.
	OnlyFiles bool
}

// A Console shows messages to the user. They may contain untrusted text, which it MUST escape. Its methods are called
// concurrently.
type Console interface {
	// Logf shows one line of status.
	Logf(format string, args ...any)
	// Warn shows a warning, even if status is not wanted.
	Warn(text string)
	// Waiting declares a step that may take long, until done is called. done may be called repeatedly.
	Waiting(subject string) (done func())
	// OpenTerminal returns the writer for one output that goes to a terminal.
	OpenTerminal() Terminal
}

// A Terminal holds an output back until it is complete.
type Terminal interface {
	io.Writer
	// Show displays all that was written, or reports that this is binary or too large.
	Show() (suppressed bool, err error)
}

// Logf shows one line of status.
func (ws *Workspace) Logf(format string, args ...any) {
	if ws.Console != nil {
		ws.Console.Logf(format, args...)
	}
}

// Warn shows a warning, and adds it to the notes.
func (ws *Workspace) Warn(text string) {
	ws.Notes = append(ws.Notes, text)
	if ws.Console != nil {
		ws.Console.Warn(text)
	}
}

// Waiting declares a step that may take long, until done is called.
func (ws *Workspace) Waiting(subject string) (done func()) {
	if ws.Console == nil {
		return func() {}
	}
	return ws.Console.Waiting(subject)
}

// Cache returns the directory for the cache with the given name, or "" if there is none.
func (ws *Workspace) Cache(name string) string {
	if ws.CacheDir == nil {
		return ""
	}
	return ws.CacheDir(name)
}

// maxNotesShown is the maximum number of input notes printed to stderr. The output of --json
// includes all of them.
const maxNotesShown = 20

// AddNotes records and prints messages about parts of the input that were skipped or changed.
func (ws *Workspace) AddNotes(texts ...string) {
	for _, text := range texts {
		switch ws.Notes = append(ws.Notes, text); {
		case len(ws.Notes) <= maxNotesShown:
			ws.Logf("input: %s", text)
		case len(ws.Notes) == maxNotesShown+1:
			ws.Logf("input: further notes are not shown; use --json to list all of them")
		}
	}
}

// FormatBytes formats a size with a binary unit, for example "1.5 MiB".
func FormatBytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	size, i := float64(n)/unit, 0
	for size >= unit && i < 4 {
		size /= unit
		i++
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTP"[i])
}

func enumName(e protoreflect.Enum) string { return phrase.Name(e.Descriptor(), e.Number()) }
