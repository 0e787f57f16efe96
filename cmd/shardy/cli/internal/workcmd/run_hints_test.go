package workcmd

import "testing"

func TestDeparturesExplainAWaitBeforeBusyWorkers(t *testing.T) {
	lines := []string{"waiting for 1 of 2 workers: 9 busy", "slot 0 is in the hands of worker 01..", "workers leave too early: use smaller chunks"}
	if got := waitLine(lines); got != lines[2] {
		t.Errorf("got %q", got)
	}
}
