package secrecy

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// secrets holds the names of the fields that reveal a replica's actual or expected result.
var secrets = map[protoreflect.Name]bool{"output": true, "proof": true, "known_checksum": true, "stderr": true}

// isSecret reports whether a field reveals a result. It is false for fields of the same name that
// describe a job's requirements.
func isSecret(f protoreflect.FieldDescriptor) bool {
	if !secrets[f.Name()] {
		return false
	}
	return f.Name() == "stderr" || f.Kind() == protoreflect.BytesKind || f.Kind() == protoreflect.MessageKind && f.Message().Name() == "BlobRef"
}

// setSecrets sets every secret field of a message, recursively, and returns their number.
func setSecrets(m protoreflect.Message) (n int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.IsList() || f.IsMap():
		case isSecret(f) && f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes([]byte("secret")))
			n++
		case isSecret(f) && f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString("secret"))
			n++
		case isSecret(f):
			m.Set(f, m.NewField(f))
			n++
		case f.Kind() == protoreflect.MessageKind && f.ContainingOneof() == nil:
			below := m.NewField(f)
			if k := setSecrets(below.Message()); k > 0 {
				m.Set(f, below)
				n += k
			}
		}
	}
	return n
}

// remainingSecrets returns the names of the secret fields that are still set.
func remainingSecrets(m protoreflect.Message) (names []protoreflect.FullName) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsList() || f.IsMap():
		case isSecret(f):
			names = append(names, f.FullName())
		case f.Kind() == protoreflect.MessageKind:
			names = append(names, remainingSecrets(v.Message())...)
		}
		return true
	})
	return names
}

// TestResultsAreRedactedFromFacts checks every registered fact type, so that a new type with a
// result or an answer cannot be overlooked. TaskVerified is exempt, because the result is public
// after the verdict.
func TestResultsAreRedactedFromFacts(t *testing.T) {
	open := map[string]bool{"TaskVerified": true}
	cuts := 0
	for _, typ := range events.Types() {
		f, err := events.NewFact(typ)
		if err != nil {
			t.Fatal(err)
		}
		if open[typ] || setSecrets(f.ProtoReflect()) == 0 {
			continue
		}
		cuts++
		if !Holds(f, nil) {
			t.Errorf("%s is shown before the verdict", typ)
		}
		if Cut(f, nil); len(remainingSecrets(f.ProtoReflect())) > 0 {
			t.Errorf("%s still holds %v", typ, remainingSecrets(f.ProtoReflect()))
		}
	}
	if cuts < 5 {
		t.Errorf("only %d fact types have secret fields, so the test's traversal is broken", cuts)
	}
}

// TestResultsAreRedactedFromCommands checks every command type, because commands are stored in the
// envelopes of facts.
func TestResultsAreRedactedFromCommands(t *testing.T) {
	kinds := (&eventv1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	cuts := 0
	for i := range kinds.Len() {
		c := new(eventv1.Command)
		kind := kinds.Get(i)
		body := c.ProtoReflect().NewField(kind)
		c.ProtoReflect().Set(kind, body)
		if Cut(nil, c); setSecrets(body.Message()) == 0 {
			continue
		}
		cuts++
		if !Holds(nil, c) {
			t.Errorf("command %s is shown before the verdict", kind.Name())
		}
		if Cut(nil, c); len(remainingSecrets(c.ProtoReflect())) > 0 {
			t.Errorf("command %s still holds %v", kind.Name(), remainingSecrets(c.ProtoReflect()))
		}
	}
	if cuts < 4 {
		t.Errorf("only %d command types have secret fields, so the test's traversal is broken", cuts)
	}
}

// TestCommandWithoutBodyDoesNotPanic covers untrusted input that sets a command's kind but omits
// its message.
func TestCommandWithoutBodyDoesNotPanic(t *testing.T) {
	for _, c := range []*eventv1.Command{
		nil,
		{},
		{Kind: &eventv1.Command_SubmitJob{}},
		{Kind: &eventv1.Command_RecordReplica{}},
		{Kind: &eventv1.Command_RecordReferee{}},
		{Kind: &eventv1.Command_ReviewJob{}},
		{Kind: &eventv1.Command_ReturnResult{}},
	} {
		Holds(nil, c)
		Cut(nil, c)
	}
}

// TestWithoutAnswerDoesNotModifySpec matters because specs are shared with the job's state.
func TestWithoutAnswerDoesNotModifySpec(t *testing.T) {
	ringer := &eventv1.JobSpec{Tenant: "acme", KnownChecksum: []byte{1}}
	want := proto.CloneOf(ringer)
	if got := WithoutAnswer(ringer); len(got.KnownChecksum) > 0 || got.Tenant != "acme" || !proto.Equal(ringer, want) {
		t.Errorf("redacted spec = %v, original afterwards = %v", got, ringer)
	}
}

func TestJobOfAndEnds(t *testing.T) {
	for stream, want := range map[string]string{
		actors.JobAddress("j1").Stream():     "j1",
		actors.SlotAddress("j1", 3).Stream(): "j1",
		"assignment-nonsense":                "",
		"worker-j1":                          "",
		"jobs-j1":                            "",
		"":                                   "",
	} {
		if got := JobOf(stream); got != want {
			t.Errorf("%q belongs to %q, want %q", stream, got, want)
		}
	}
	ends := map[operatorv1.JobState]bool{
		operatorv1.JobState_JOB_STATE_UNSPECIFIED:   false,
		operatorv1.JobState_JOB_STATE_OPEN:          false,
		operatorv1.JobState_JOB_STATE_DEAD_LETTERED: false, // It may be requeued.
		operatorv1.JobState_JOB_STATE_VERIFIED:      true,
		operatorv1.JobState_JOB_STATE_CANCELLED:     true,
		operatorv1.JobState_JOB_STATE_DISCARDED:     true,
	}
	for n := range operatorv1.JobState_name {
		want, known := ends[operatorv1.JobState(n)]
		if got := Ends(operatorv1.JobState(n)); !known || got != want {
			t.Errorf("Ends(%v) = %v; state is listed in this test: %v", operatorv1.JobState(n), got, known)
		}
	}
}
