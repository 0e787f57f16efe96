package sandbox

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

func TestSinkReceivesTheOutput(t *testing.T) {
	s := open(t, Config{})
	module := load(t, s, metered(t, assembler{pages: 16, run: echo.run}))
	for _, size := range []int{0, 3, 500_000} {
		input := bytes.Repeat([]byte{7}, size)
		var output []byte
		sink := func(r io.Reader, size uint64) (err error) {
			output = make([]byte, size)
			_, err = io.ReadFull(r, output)
			return err
		}
		r, err := s.Run(t.Context(), Task{Module: module, Input: input, FuelLimit: 1000, Sink: sink})
		if err != nil || r.Status != OK || len(r.Output) > 0 || output == nil || !bytes.Equal(output, input) {
			t.Errorf("of %d bytes, the sink has %d and the result %d: %v", size, len(output), len(r.Output), err)
		}
	}
}

func TestFaultySinkFailsOnlyItsTask(t *testing.T) {
	s := open(t, Config{})
	task := Task{Module: load(t, s, metered(t, echo)), Input: []byte("abc"), FuelLimit: 1000}
	for _, failure := range []error{errors.New("full disk"), nil} {
		task.Sink = func(io.Reader, uint64) error { return failure }
		_, err := s.Run(t.Context(), task)
		wantError(t, err, ErrSink)
		checkUsable(t, s)
	}
	task.MaxOutput = 2
	if r, err := s.Run(t.Context(), task); err != nil || r.Status != BadOutput {
		t.Errorf("a run without an output ends with %s: %v", r.Status, err)
	}
}
