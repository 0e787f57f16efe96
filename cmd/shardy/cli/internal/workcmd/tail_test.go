package workcmd

import (
	"strings"
	"testing"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestTailPrintsEachLineOnce(t *testing.T) {
	report := func(chunk uint32, worker byte, stdout string) *operatorv1.TaskReport {
		return &operatorv1.TaskReport{Job: string('a' + rune(chunk)), Chunk: chunk, Worker: []byte{worker}, Fuel: 1e10, Stdout: stdout}
	}
	type reports = []*operatorv1.TaskReport
	const one, two, three = "the first step is done\n", "the second step is done\n", "the third step is done\n"
	p := tailPrinter{inPipeline: true}
	for _, step := range []struct {
		name    string
		reports reports
		want    string
	}{
		{"the slowest replica", reports{report(0, 1, one), report(0, 2, one+two)}, "==> chunk 0 at 1s, unverified, from worker 01 <==\nstdout| " + one},
		{"no change", reports{report(0, 1, one), report(0, 2, one+two)}, ""},
		{"the same replica", reports{report(0, 2, "lie"), report(0, 1, one+two+"the th")}, "stdout| " + two + "stdout| the th\n"},
		{"a completed line", reports{report(0, 1, two[3:]+three)}, "stdout| " + three},
		{"a gap", reports{report(0, 1, "\nlast\n")}, "[stdout may have a gap here]\nstdout| \nstdout| last\n"},
		{"another worker", reports{report(0, 2, one)}, "==> chunk 0 at 1s, unverified, from worker 02 <==\nstdout| " + one},
		{"another chunk", reports{report(0, 2, one), report(1, 3, "")}, "==> chunk 1 at 1s, unverified, from worker 03 <==\n"},
		{"the first chunk again", reports{report(0, 2, one+two), report(1, 3, "")}, "==> chunk 0 at 1s, unverified, from worker 02 <==\nstdout| " + two},
	} {
		if got := strings.Join(append(p.newLines(step.reports), ""), "\n"); got != step.want {
			t.Errorf("%s: got\n%s\nwant\n%s", step.name, got, step.want)
		}
	}
}
