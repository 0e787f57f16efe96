package single

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// stallingReader returns the bytes of its Reader. It then closes drained and blocks until release
// is closed.
type stallingReader struct {
	io.Reader
	drained, release chan struct{}
}

func (s *stallingReader) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if n == 0 && err == io.EOF {
		close(s.drained)
		<-s.release
	}
	return n, err
}

// TestPipedInput runs a program over piped input of unknown size that is larger than one chunk.
// After a client is killed midway, another client must be able to run the same input under the same
// request ID. Different input under that ID must be rejected.
func TestPipedInput(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(2)
	program, err := os.ReadFile("../../../../actors/workload/wasm/link/testdata/echo.wasm")
	s.Must(err)
	var text bytes.Buffer
	for i := 0; text.Len() < 18<<20; i++ {
		fmt.Fprintf(&text, "LINE %d OF A TEXT THAT THE PROGRAM GIVES BACK AS IT IS, BECAUSE IT IS IN CAPITALS ALREADY\n", i)
	}
	output, wasm := filepath.Join(t.TempDir(), "output"), s.WriteFile("echo.wasm", program)
	run := func(in io.Reader) (*exec.Cmd, *bytes.Buffer, *bytes.Buffer) {
		c := exec.Command(site.Binary, "run", wasm, "--input", "-", "--split", "lines", "--request-id", "piped", "--output", output,
			"--json", "--timeout", site.Timeout(60*time.Second).String())
		c.Env = append(os.Environ(), "SHARDY_ADDRESS="+s.URL(), "HOME="+s.LogDir, "XDG_CONFIG_HOME=")
		var out, errs bytes.Buffer
		c.Stdin, c.Stdout, c.Stderr = in, &out, &errs
		return c, &out, &errs
	}

	half := &stallingReader{bytes.NewReader(text.Bytes()[:17<<20]), make(chan struct{}), make(chan struct{})}
	first, _, _ := run(half)
	s.Must(first.Start())
	<-half.drained
	s.Must(first.Process.Kill())
	close(half.release)
	_ = first.Wait()

	var ids []string
	for range 2 {
		c, out, errs := run(bytes.NewReader(text.Bytes()))
		if err := c.Run(); err != nil {
			t.Fatalf("%v: %s", err, errs)
		}
		var done struct {
			ID          string
			Chunks      int
			InputBytes  int `json:"input_bytes"`
			OutputBytes int `json:"output_bytes"`
		}
		s.Must(json.Unmarshal(out.Bytes(), &done))
		got, err := os.ReadFile(output)
		s.Must(err)
		if !bytes.Equal(got, text.Bytes()) || done.Chunks < 30 || done.InputBytes != text.Len() || done.OutputBytes != text.Len() {
			t.Errorf("the output (%d bytes) or its summary does not match the input (%d bytes): %s", len(got), text.Len(), out)
		}
		ids = append(ids, done.ID)
	}
	if ids[0] != ids[1] {
		t.Errorf("the same input created different pipelines: %v", ids)
	}
	c, _, errs := run(strings.NewReader("ANOTHER TEXT\n"))
	if err := c.Run(); err == nil || !strings.Contains(errs.String(), "request id") {
		t.Errorf("different input with the same request ID: got %v, want a request ID error: %s", err, errs)
	}
	s.Stop()
	s.CheckLog()
}
