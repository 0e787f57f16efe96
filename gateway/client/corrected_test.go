package client

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestFileIsWrittenAgainAfterACorrection(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	p := operatortest.StartScripted(t, operator.Config{}, 1, 2)
	p.Record(p.Settled(0, 0, "a long wrong output"))
	c, err := New(Config{Addresses: []string{p.World.URL}})
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	fmt.Fprint(file, "kept:")
	content := func() string {
		data, _ := os.ReadFile(file.Name())
		return string(data)
	}
	done := make(chan error, 1)
	go func() { done <- c.writeCorrected(ctx, operatortest.ScriptedID, file, OutputOptions{Follow: true}) }()
	for !strings.Contains(content(), "wrong") && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	p.Record(p.Corrected(0, 0, "a"), p.Settled(0, 1, "b"), &eventv1.PipelineCompleted{})
	if err := <-done; err != nil || content() != "kept:ab" {
		t.Errorf("the file has %q: %v", content(), err)
	}
}
