package chat

import (
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"time"
	"unicode"
)

// childArgument is the only argument of a child process.
const childArgument = "chat-template-child"

// These limits apply to the compilation and to each prompt. Real templates need a few milliseconds, and a few times the size
// of the conversation.
const (
	timeLimit      = 10 * time.Second
	memoryLimit    = 128 << 20
	stackLimit     = 16 << 20
	maxPromptBytes = 8 << 20
	maxErrorRunes  = 500
)

// watchInterval is the time between two checks of the limits. A check may also have to wait for one copy of a string or a
// list, so the child can briefly use about four times memoryLimit.
const watchInterval = 5 * time.Millisecond

// The watchdog writes one of these messages to standard error before it ends the child.
const (
	timeExceeded   = "out of time"
	memoryExceeded = "out of memory" // The Go runtime uses the same words.
)

// A definition is the first request to a child. All requests and replies are encoded with gob.
type definition struct {
	Source, BOSToken, EOSToken string
	TimeLimit                  time.Duration
}

// A conversation is any later request.
type conversation struct {
	Messages  []Message
	Variables []byte // a JSON object, or null
}

// A reply answers one request.
type reply struct {
	Prompt string
	Error  string // empty on success
}

// init takes over a process that was started as a child. The main packages cannot import this internal package to do so, and
// a test binary that did not do it would run its tests again in every child.
func init() {
	if len(os.Args) != 2 || os.Args[1] != childArgument {
		return
	}
	// The terminal sends an interrupt to both processes. The parent handles it, and the child ends when its input is closed.
	signal.Ignore(os.Interrupt)
	debug.SetMaxStack(stackLimit)
	debug.SetMemoryLimit(memoryLimit / 2) // Garbage is collected before it alarms the watchdog.
	err := serve(os.Stdin, os.Stdout)
	exit(err.Error())
}

// serve answers requests until it cannot read or write.
func serve(in io.Reader, out io.Writer) error {
	requests := gob.NewDecoder(in)
	replies := gob.NewEncoder(out)
	var d definition
	if err := requests.Decode(&d); err != nil {
		return err
	}
	var compiled *interpreter
	r := runLimited(d.TimeLimit, func() (_ string, err error) {
		compiled, err = compile(d)
		return "", err
	})
	for {
		if err := replies.Encode(r); err != nil {
			return err
		}
		var c conversation
		if err := requests.Decode(&c); err != nil {
			return err
		}
		r = runLimited(d.TimeLimit, func() (string, error) { return compiled.render(c) })
	}
}

// runLimited calls work under the watchdog, and converts its result or its panic to a reply.
func runLimited(limit time.Duration, work func() (string, error)) (r reply) {
	done := make(chan struct{})
	defer close(done)
	go watch(limit, done)
	defer func() {
		if cause := recover(); cause != nil {
			r = errorReply(fmt.Sprint("the interpreter panicked: ", cause))
		}
	}()
	prompt, err := work()
	if err != nil {
		return errorReply(err.Error())
	}
	if len(prompt) > maxPromptBytes {
		return errorReply(fmt.Sprintf("the prompt has %d bytes, but at most %d are supported", len(prompt), maxPromptBytes))
	}
	return reply{Prompt: prompt}
}

// errorReply shortens a message and removes its control characters, because a template chooses it and a terminal shows it.
func errorReply(message string) reply {
	if message == "" {
		return reply{Error: "it raised an exception without a message"}
	}
	printable := func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}
	return reply{Error: strings.Map(printable, fmt.Sprintf("%.*s", maxErrorRunes, message))}
}

// watch ends the process if it exceeds a limit before done is closed. It counts ticks instead of reading the clock, so that
// the time for which the process is suspended does not count.
func watch(limit time.Duration, done <-chan struct{}) {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	for range limit / watchInterval {
		select {
		case <-done:
			return
		case <-ticker.C:
		}
		metrics.Read(heap)
		if heap[0].Value.Uint64() > memoryLimit {
			exit(memoryExceeded)
		}
	}
	exit(timeExceeded)
}

func exit(message string) {
	fmt.Fprintln(os.Stderr, message)
	os.Exit(1)
}
