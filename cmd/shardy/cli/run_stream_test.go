package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// longText returns numbered lines that are too long for the CLI to read them before it starts.
func longText() []byte {
	var text bytes.Buffer
	for i := 0; text.Len() < 20<<20; i++ {
		fmt.Fprintf(&text, "%d %s\n", i, strings.Repeat("x", 1000))
	}
	return text.Bytes()
}

// runPiped runs the echo module over the lines of in.
func (s *script) runPiped(in io.Reader, out io.Writer, flags ...string) int {
	var messages bytes.Buffer
	args := append([]string{"run", s.path("echo.wasm"), "--split", "lines", "--timeout", "5m"}, flags...)
	code := run(context.Background(), args, in, out, &messages, func(k string) string { return s.env[k] })
	s.err = messages.String()
	return code
}

// onlyPipeline returns the state of the pipeline that the last command has named.
func (s *script) onlyPipeline() *operatorv1.Pipeline {
	s.t.Helper()
	id := regexp.MustCompile(`pipeline (\w{26})`).FindStringSubmatch(s.err)
	if id == nil {
		s.t.Fatalf("no pipeline in %q", s.err)
	}
	res, err := core.DialAt("root", s.world.URL).GetPipeline(s.t.Context(), &operatorv1.GetPipelineRequest{Id: id[1]})
	if err != nil {
		s.t.Fatal(err)
	}
	return res.Pipeline
}

// An endOnOutput is an input that ends only once it has received output.
type endOnOutput struct {
	received chan struct{}
	output   bytes.Buffer
}

func (e *endOnOutput) Read([]byte) (int, error) {
	<-e.received
	return 0, io.EOF
}

func (e *endOnOutput) Write(data []byte) (int, error) {
	if e.output.Len() == 0 {
		close(e.received)
	}
	return e.output.Write(data)
}

func TestRunWritesOutputBeforeItsInputEnds(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, text, end := newParallelScript(t), longText(), &endOnOutput{received: make(chan struct{})}
	if code := s.runPiped(io.MultiReader(bytes.NewReader(text), end), end); code != 0 || !bytes.Equal(end.output.Bytes(), text) {
		t.Errorf("exit %d with %d of %d bytes: %s", code, end.output.Len(), len(text), s.err)
	}
}

func brokenAfter(text []byte) io.Reader {
	return io.MultiReader(bytes.NewReader(text), iotest.ErrReader(errors.New("the disk broke")))
}

func TestRunCancelsThePipelineOfABrokenInput(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newParallelScript(t)
	s.write("out", []byte("old"))
	if code := s.runPiped(brokenAfter(longText()), io.Discard, "-o", s.path("out")); code != core.ExitFailed || !strings.Contains(s.err, "the disk broke") {
		t.Errorf("exit %d: %s", code, s.err)
	}
	if p := s.onlyPipeline(); p.State != operatorv1.PipelineState_PIPELINE_STATE_CANCELLED || s.read("out") != "old" {
		t.Errorf("the pipeline is %v, and the output has %d bytes", p, len(s.read("out")))
	}
}

func TestRunContinuesAnInterruptedInput(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, text := newParallelScript(t), longText()
	flags := []string{"--request-id", "monday", "-o", s.path("out")}
	if code := s.runPiped(brokenAfter(text[:18<<20]), io.Discard, flags...); code != core.ExitFailed || !strings.Contains(s.err, "the same command continues") {
		t.Fatalf("exit %d: %s", code, s.err)
	}
	first := s.onlyPipeline()
	for range 2 { // The second run finds the pipeline completed.
		s.write("out", nil)
		if code := s.runPiped(bytes.NewReader(text), io.Discard, flags...); code != 0 || s.read("out") != string(text) || s.onlyPipeline().Id != first.Id {
			t.Fatalf("exit %d with %d of %d bytes: %s", code, len(s.read("out")), len(text), s.err)
		}
	}
	changed := bytes.Clone(text)
	changed[10<<20] = 'y'
	for name, input := range map[string][]byte{"changed": changed, "shorter": text[:19<<20], "longer": append(bytes.Clone(text), text...)} {
		s.write("out", []byte("old"))
		if code := s.runPiped(bytes.NewReader(input), io.Discard, flags...); code != core.ExitRefused || s.read("out") != "old" {
			t.Errorf("%s input: exit %d with %d bytes of output: %s", name, code, len(s.read("out")), s.err)
		}
	}
}

func TestRunSendsSmallChunksInFewRequests(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newParallelScript(t)
	var text, out bytes.Buffer
	for i := range 4200 {
		fmt.Fprintln(&text, i)
	}
	s.write("in", text.Bytes())
	address, uploads := s.proxyThatAnswers("PutBlob", respond(400, "text/plain", ""))
	if code := s.runPiped(nil, &out, "--input", s.path("in"), "--chunk-size", "1", "--address", address); code != 0 || out.String() != text.String() {
		t.Errorf("exit %d after %d uploads, with %d of %d bytes: %s", code, uploads.Load(), out.Len(), text.Len(), s.err)
	}
}

// asEarlierRelease returns an address at which the orchestrator claims not to accept chunks for a running pipeline.
func (s *script) asEarlierRelease() string {
	status, err := proto.Marshal(&operatorv1.GetStatusResponse{Version: "earlier"})
	if err != nil {
		s.t.Fatal(err)
	}
	address, _ := s.proxyThatAnswers("GetStatus", respond(http.StatusOK, "application/proto", string(status)))
	return address
}

func TestRunUploadsFirstForAnEarlierRelease(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, text := newParallelScript(t), longText()
	var out bytes.Buffer
	code := s.runPiped(bytes.NewReader(text), &out, "--address", s.asEarlierRelease())
	if want := fmt.Sprintf(": %d chunks", s.onlyPipeline().Chunks); code != 0 || !bytes.Equal(out.Bytes(), text) || !strings.Contains(s.err, want) {
		t.Errorf("exit %d with %d of %d bytes: %s", code, out.Len(), len(text), s.err)
	}
}

func TestRunRepeatsARequestFromBeforeAnUpgrade(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, text := newParallelScript(t), longText()
	if code := s.runPiped(bytes.NewReader(text), io.Discard, "--request-id", "monday", "--address", s.asEarlierRelease()); code != 0 {
		t.Fatalf("exit %d: %s", code, s.err)
	}
	first := s.onlyPipeline()
	var out bytes.Buffer
	if code := s.runPiped(bytes.NewReader(text), &out, "--request-id", "monday"); code != 0 || !bytes.Equal(out.Bytes(), text) || s.onlyPipeline().Id != first.Id {
		t.Fatalf("exit %d with %d of %d bytes: %s", code, out.Len(), len(text), s.err)
	}
	changedAt := func(offset int) []byte {
		changed := bytes.Clone(text)
		changed[offset] = 'y'
		return changed
	}
	for name, input := range map[string][]byte{"changed early": changedAt(100), "changed late": changedAt(10 << 20), "longer": append(bytes.Clone(text), text...)} {
		out.Reset()
		if code := s.runPiped(bytes.NewReader(input), &out, "--request-id", "monday"); code != core.ExitRefused || out.Len() > 0 {
			t.Errorf("%s: exit %d with %d bytes of output: %s", name, code, out.Len(), s.err)
		}
	}
	if code := s.runPiped(bytes.NewReader(text), io.Discard, "--request-id", "monday", "--max-failures", "1"); code != core.ExitRefused {
		t.Errorf("other flags: exit %d: %s", code, s.err)
	}
}
