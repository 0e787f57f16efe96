package main

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestContentCountsEveryDownload(t *testing.T) {
	soaktest.SkipShort(t)
	f := runBench(t, strings.Fields("-mode content -workers 4 -shared-mb 2"))
	if sent := f.number("server_sent_mb"); sent < 8 || sent > 9 {
		t.Errorf("the server sent %v MB, want 2 MB for each of 4 workers", sent)
	}
}
