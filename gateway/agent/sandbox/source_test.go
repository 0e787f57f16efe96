package sandbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"
)

// inParts returns a source that claims a size, and yields content through one buffer. It ends with failure, if set.
func inParts(size int, content []byte, failure error) *Source {
	return &Source{Size: uint64(size), Load: func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			var buffer []byte
			for part := range slices.Chunk(content, 100_000) {
				buffer = append(buffer[:0], part...)
				if !yield(buffer, nil) {
					return
				}
			}
			if failure != nil {
				yield(nil, failure)
			}
		}
	}}
}

// childMemory returns a field of the child's status, such as VmRSS, in bytes.
func childMemory(t *testing.T, s *Sandbox, field string) int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", childPID(t, s)))
	match := regexp.MustCompile(field + `:\s*(\d+) kB`).FindSubmatch(status)
	if match == nil {
		t.Skip("this system does not report the memory of a process")
	}
	kibibytes, _ := strconv.Atoi(string(match[1]))
	return kibibytes << 10
}

func TestLargePayloadsAreNeitherCopiedNorKept(t *testing.T) {
	const size = 160 * mebibyte
	s := open(t, Config{MaxModuleMemory: 256 * mebibyte, MaxPayload: 256 * mebibyte})
	module := load(t, s, metered(t, assembler{pages: 4096, run: echo.run}))
	content := bytes.Repeat([]byte("0123456789abcdefghi\n"), size/20)
	idle := childMemory(t, s, "VmHWM")
	for _, task := range []Task{{Source: inParts(size, content, nil)}, {Input: content}} {
		task.Module = module
		task.FuelLimit = 1000
		task.MaxOutput = 1 << 32
		r, err := s.Run(t.Context(), task)
		if err != nil || !bytes.Equal(r.Output, content) {
			t.Fatalf("%s with %d bytes: %v", r.Status, len(r.Output), err)
		}
	}
	checkUsable(t, s)
	if peak, now := childMemory(t, s, "VmHWM")-idle, childMemory(t, s, "VmRSS")-idle; peak > size*5/4 || now > size/4 {
		t.Errorf("for a payload of %d bytes, the child grew by %d and keeps %d", size, peak, now)
	}
}

func TestFaultySourceFailsOnlyItsTask(t *testing.T) {
	s := open(t, Config{})
	module := load(t, s, metered(t, echo))
	pid := childPID(t, s)
	broken := errors.New("broken link")
	for want, sources := range map[error][]*Source{
		ErrTask:     {inParts(4, []byte("abc"), nil), inParts(2, []byte("abc"), nil)},
		ErrTooLarge: {inParts(65*mebibyte, nil, nil)},
		broken:      {inParts(3, []byte("abc"), broken), inParts(3, nil, broken)},
	} {
		for _, source := range sources {
			_, err := s.Run(t.Context(), Task{Module: module, Source: source, FuelLimit: 1000})
			wantError(t, err, want)
		}
	}
	r, err := s.Run(t.Context(), Task{Module: module, Source: inParts(mebibyte, nil, broken), FuelLimit: 1000})
	if err != nil || r.Status != BadOutput || childPID(t, s) != pid {
		t.Errorf("an input that exceeds the memory gave %s, %v", r.Status, err)
	}
}

func TestSlowSourceDoesNotCountAgainstTheTimeout(t *testing.T) {
	const timeout = time.Second
	s := open(t, Config{})
	module := load(t, s, metered(t, echo))
	slow := &Source{Size: 1, Load: func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			time.Sleep(timeout * 3 / 2)
			yield([]byte("x"), nil)
		}
	}}
	r, err := s.Run(t.Context(), Task{Module: module, Source: slow, FuelLimit: 1000, Timeout: timeout})
	if err != nil || string(r.Output) != "x" {
		t.Errorf("got %q, %v", r.Output, err)
	}
}
