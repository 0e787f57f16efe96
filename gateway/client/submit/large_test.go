package submit

import (
	"bytes"
	"io"
	"strings"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestLargeInputIsRefusedWithItsCause(t *testing.T) {
	limits := contentLimits{blocks: true, input: 200 << 20, output: 200 << 20}
	work := &eventv1.JobSpec{Shared: []*eventv1.BlobRef{{Size: 30 << 20}}}
	for want, err := range map[string]error{
		"upgrade it":      contentLimits{}.checkInput("in", MaxInput+1, work, 0, "more", "less"),
		"max_input_bytes": limits.checkInput("in", 201<<20, work, 1<<30, "more", "less"),
		"of memory":       limits.checkInput("in", 100<<20, work, 128<<20, "more", "less"),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := limits.checkInput("in", 90<<20, work, 128<<20, "more", "less"); err != nil {
		t.Error(err)
	}
}

func TestLargeMemoryRaisesOnlyTheDefaultFuel(t *testing.T) {
	for _, c := range []struct {
		memory, policy, want uint64
		given                bool
	}{
		{memory: 2048 << 20, policy: 1e14, want: 1e12},
		{memory: 2048 << 20, policy: 2e11, want: 2e11},
		{memory: 2048 << 20, policy: 1e14, given: true, want: ProgramFuel},
		{memory: 512 << 20, policy: 1e14, want: ProgramFuel},
	} {
		work := &eventv1.JobSpec{FuelLimit: ProgramFuel}
		var f Request
		f.Given = func(string) bool { return c.given }
		contentLimits{fuel: c.policy}.raiseDefaultFuel(work, c.memory, &f)
		if work.FuelLimit != c.want {
			t.Errorf("%+v: got %d", c, work.FuelLimit)
		}
	}
}

func TestLongPipeBecomesOneChunkWithItsVariables(t *testing.T) {
	data := bytes.Repeat([]byte("1234567"), MaxInput/7+100)
	in, err := readStream(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	in, fits, err := in.spool(uint64(len(data)))
	if !fits {
		t.Fatal(err)
	}
	defer in.close()
	var b Batch
	b.Chunks, err = in.splitBytes(0)
	if err != nil || b.Count() != 1 {
		t.Fatal(b.Count(), err)
	}
	f := &Request{ProgramOptions: ProgramOptions{ChunkEnv: true}}
	for chunk := range b.submitted(f) {
		got, err := io.ReadAll(io.NewSectionReader(chunk.Source, 0, int64(chunk.Size)))
		if err != nil || !bytes.Equal(got, f.WithChunkEnv(data, "", 0)) {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
	}
	in, _ = readStream(bytes.NewReader(data))
	if _, fits, err := in.spool(uint64(len(data) - 1)); fits || err != nil {
		t.Errorf("above the limit: got %t, %v", fits, err)
	}
}
