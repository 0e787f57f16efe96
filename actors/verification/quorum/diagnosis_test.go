package quorum_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestNewDiagnosisKeepsBothEnds(t *testing.T) {
	d := quorum.NewDiagnosis(eventv1.ResultStatus_RESULT_STATUS_TRAP, "exit\nstatus \x1b[2J3", "first\r\n"+strings.Repeat("é", 4000)+"\xff\u202elast\n")
	head, tail, _ := strings.Cut(d.Stderr, "\n[...]\n")
	if d.Cause != "exit status ?[2J3" || !strings.HasPrefix(head, "first\né") || !strings.HasSuffix(tail, "é??last\n") || len(tail) < 1500 {
		t.Errorf("got %v", d)
	}
	if d := quorum.NewDiagnosis(eventv1.ResultStatus_RESULT_STATUS_OK, "cause", "warning"); d != nil {
		t.Errorf("a successful run has the diagnosis %v", d)
	}
}

// FuzzNewDiagnosis checks that entities accept every diagnosis, and that the gateway leaves an honest
// worker's diagnosis unchanged.
func FuzzNewDiagnosis(f *testing.F) {
	f.Add("exit status 3", "no such file\n")
	f.Add(strings.Repeat("日", 100), strings.Repeat("\xf0\x9f\x98\x80\r\r\n\xf0", 1000))
	f.Fuzz(func(t *testing.T, cause, stderr string) {
		const trap = eventv1.ResultStatus_RESULT_STATUS_TRAP
		d := quorum.NewDiagnosis(trap, cause, stderr)
		if err := quorum.CheckDiagnosis(trap, d); err != nil || strings.ContainsAny(d.GetCause()+d.GetStderr(), "\x00\x1b\r\u009b") {
			t.Fatalf("%v: %v", d, err)
		}
		if again := quorum.NewDiagnosis(trap, d.GetCause(), d.GetStderr()); !proto.Equal(again, d) {
			t.Fatalf("%v became %v", d, again)
		}
	})
}
