package cli

import (
	"bytes"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// An endOnMessage is an input that ends only once it has received a message with the given text.
type endOnMessage struct {
	syncBuffer
	text     string
	received chan struct{}
}

func (e *endOnMessage) Read([]byte) (int, error) {
	<-e.received
	return 0, io.EOF
}

func (e *endOnMessage) Write(data []byte) (int, error) {
	if !strings.Contains(e.String(), e.text) && strings.Contains(string(data), e.text) {
		close(e.received)
	}
	return e.syncBuffer.Write(data)
}

func TestRunCompletesItsInputAfterTheOutputFails(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, text := newParallelScript(t), longText()
	end := &endOnMessage{text: syscall.ENOSPC.Error(), received: make(chan struct{})}
	code := run(t.Context(), []string{"run", s.path("echo.wasm"), "--split", "lines", "--timeout", "5m"},
		io.MultiReader(bytes.NewReader(text), end), fullDisk{}, end, func(k string) string { return s.env[k] })
	s.err = end.String()
	id := s.onlyPipeline().Id
	if code != core.ExitFailed || !strings.Contains(s.err, "pipeline output "+id) || !strings.HasSuffix(s.err, "shardy: "+end.text+"\n") {
		t.Errorf("exit %d: %s", code, s.err)
	}
	if code := s.shardy([]string{"pipeline", "output", id, "--follow", "--timeout", "5m"}); code != 0 || s.out != string(text) {
		t.Errorf("the download: exit %d with %d of %d bytes: %s", code, len(s.out), len(text), s.err)
	}
}
