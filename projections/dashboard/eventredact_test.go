package dashboard

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// While a job is open, only an admin can find a returned output hash or a ringer's known answer
// anywhere in its records.
func TestResultsOfOpenJobsStayHidden(t *testing.T) {
	t.Parallel()
	w := newSimulator(t)
	answer := bytes.Repeat([]byte{0xA5}, 32)
	ringer := w.submit(func(s *eventv1.JobSpec, p *eventv1.JobPolicy) {
		s.Kind, s.KnownChecksum, p.Redundancy, p.Margin = eventv1.JobKind_JOB_KIND_LITE_TEST, answer, 1, 1
	})
	w.tasks = nil // leave the ringer open
	id := w.submit(nil)
	task := w.tasks[0]
	w.runNextTask()
	sum := w.put(w.output(task, w.specOf(id))).Sha256
	open := operatorv1.JobState_JOB_STATE_OPEN
	for _, v := range []Viewer{{Role: RoleViewer}, {Role: RoleOperator}, {Role: RoleOperator, Tenants: []string{"acme"}}, {Role: RoleAdmin, Tenants: []string{"acme"}}} {
		cuts := 0
		for _, d := range append(w.records("assignment-"+id), w.records(actors.JobAddress(id).Stream())...) {
			if newJobRedactor(v, id, open).redact(&d) {
				cuts++
			}
			if recordContains(t, d, sum) {
				t.Errorf("%v finds the result in %s", v, d.Type)
			}
		}
		if cuts != 2 {
			t.Errorf("%v: %d records were redacted, want ResultReturned and ReplicaReturned", v, cuts)
		}
		for _, d := range w.records(actors.JobAddress(ringer).Stream()) {
			newJobRedactor(v, ringer, open).redact(&d)
			if recordContains(t, d, answer) {
				t.Errorf("%v finds the ringer's answer in %s", v, d.Type)
			}
		}
	}
	admin := newJobRedactor(Viewer{Role: RoleAdmin}, id, open)
	d := findRecord(t, w.records("assignment-"+id), "ResultReturned", 0)
	if admin.redact(&d) || !recordContains(t, d, sum) {
		t.Error("an admin does not see the result")
	}
	operator := newJobRedactor(Viewer{Role: RoleOperator}, id, operatorv1.JobState_JOB_STATE_VERIFIED)
	if d := findRecord(t, w.records("assignment-"+id), "ResultReturned", 0); operator.redact(&d) || !recordContains(t, d, sum) {
		t.Error("an operator does not see the result of a decided job")
	}
}

// recordContains reports whether any displayable part of d contains secret.
func recordContains(t *testing.T, d decodedRecord, secret []byte) bool {
	t.Helper()
	fact, err := proto.Marshal(d.Fact)
	if err != nil {
		t.Fatal(err)
	}
	env, err := proto.Marshal(d.Env)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(fact, secret) || bytes.Contains(env, secret) || bytes.Contains(d.Data, secret) || bytes.Contains(d.Meta, secret)
}
