package submit

import (
	"fmt"
	"io"
	"strings"
	"testing"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestAdviceKeepsProgress(t *testing.T) {
	const omit = "shardy pipeline resume p --max-failures 8 --detach && ATTACH"
	for name, c := range map[string]struct {
		limit                raisedLimit
		settled, resumptions uint32
		want                 string
	}{
		"a crash":                           {want: omit},
		"memory, while long tasks are open": {limit: raisedLimit{flag: "--memory", value: "256", segmented: true}, want: omit},
		"memory, with states that suit more": {
			limit: raisedLimit{flag: "--memory", value: "256", segmented: true, relocatableFuel: 1e10}, want: "resume p --memory 256",
		},
		"memory, after the others": {
			limit: raisedLimit{flag: "--memory", value: "256", segmented: true}, settled: 8, want: "resume p --memory 256",
		},
		"time, in segments": {
			limit: raisedLimit{flag: "--time-limit", value: "10h", long: true, segmented: true}, want: "resume p --time-limit 10h",
		},
		"time that needs segments": {limit: raisedLimit{flag: "--time-limit", value: "10m", long: true}, want: "run a --time-limit 10m\n"},
		"the same after a resumption": {
			limit: raisedLimit{flag: "--time-limit", value: "10m", long: true}, resumptions: 1, want: "resume p --time-limit 10m",
		},
	} {
		var messages strings.Builder
		r := failureReport{
			ws: &Workspace{Console: lineConsole{to: &messages}},
			pipeline: &operatorv1.Pipeline{
				Id: "p", Resumable: true, HasTable: true, Stages: 1, Failed: 1, Chunks: 8, Settled: c.settled, Resumptions: c.resumptions,
			},
			impliesSegments: true,
			typed:           &TypedRun{File: "a"},
			tasks:           8,
			attach:          "ATTACH",
		}
		r.printRemedy(&operatorv1.FailedChunk{InputChunk: new(uint32)}, c.limit, true)
		if !strings.Contains(messages.String(), c.want) {
			t.Errorf("%s: got %q", name, &messages)
		}
	}
}

func TestUnusualStatus(t *testing.T) {
	for cause, want := range map[string]string{"exit status 10": "10", "exit status 1": "", "exit status 3, after a failed write": "", "20": ""} {
		if got := unusualStatus(&operatorv1.FailedChunk{Cause: cause}); got != want {
			t.Errorf("%s: got %q, want %q", cause, got, want)
		}
	}
}

// A lineConsole writes the status messages, and expects no other call.
type lineConsole struct {
	Console
	to io.Writer
}

func (c lineConsole) Logf(format string, args ...any) { fmt.Fprintf(c.to, format+"\n", args...) }
