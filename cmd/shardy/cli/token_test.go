package cli

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

func TestRevokedTokenEndsARunningCommand(t *testing.T) {
	s := newScript(t)
	running := make(chan struct{})
	begun := sync.OnceFunc(func() { close(running) })
	s.world.Do(func(*operatortest.World, actors.Task) { begun() })
	s.write("input", []byte("abcdefgh"))
	var errOut bytes.Buffer
	exit := make(chan int)
	go func() {
		args := strings.Fields("run echo.wasm --input input --chunk-size 4 -o output --token alice")
		exit <- run(t.Context(), args, strings.NewReader(""), new(bytes.Buffer), &errOut, func(name string) string { return s.env[name] })
	}()
	select {
	case <-running:
	case code := <-exit:
		t.Fatalf("exit %d before any task: %s", code, &errOut)
	}
	if code := s.shardy([]string{"token", "revoke", "--yes", "alice"}); code != core.ExitOK {
		t.Fatal(s.err)
	}
	if code := <-exit; code != core.ExitRefused || !strings.Contains(errOut.String(), "token was revoked") || strings.Contains(errOut.String(), "trying") {
		t.Errorf("exit %d: %s", code, &errOut)
	}
}
