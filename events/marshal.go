package events

import (
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// fastMessage is a message that every job writes. Such messages have a generated encoder (see
// proto/buf.gen.yaml) that produces the same bytes as the protobuf library in a third of the time.
type fastMessage interface {
	proto.Message
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

// appendMessage is equivalent to proto.MarshalOptions.MarshalAppend, but uses the generated encoder
// where it can.
func appendMessage(b []byte, m proto.Message) ([]byte, error) {
	if g, ok := m.(fastMessage); ok && validText(g) {
		return appendFast(b, g, g.SizeVT())
	}
	return proto.MarshalOptions{}.MarshalAppend(b, m)
}

func appendFast(b []byte, m fastMessage, size int) ([]byte, error) {
	b = slices.Grow(b, size)[:len(b)+size]
	_, err := m.MarshalToSizedBufferVT(b[len(b)-size:])
	return b, err
}

// These are field numbers of Command.
const (
	commandAtUs          = 1
	commandSubmitJob     = 10
	commandRecordReplica = 11
	commandDispatchSlot  = 30
	commandReturnResult  = 32
)

// appendCommand is like appendMessage, for a Command.
func appendCommand(b []byte, c *eventv1.Command) ([]byte, error) {
	var field protowire.Number
	var m fastMessage
	switch k := c.Kind.(type) {
	case *eventv1.Command_SubmitJob:
		field, m = commandSubmitJob, k.SubmitJob
	case *eventv1.Command_RecordReplica:
		field, m = commandRecordReplica, k.RecordReplica
	case *eventv1.Command_DispatchSlot:
		field, m = commandDispatchSlot, k.DispatchSlot
	case *eventv1.Command_ReturnResult:
		field, m = commandReturnResult, k.ReturnResult
	}
	if !validText(m) {
		return appendMessage(b, c)
	}
	size := m.SizeVT()
	b = protowire.AppendTag(appendNumber(b, commandAtUs, uint64(c.AtUs)), field, protowire.BytesType)
	return appendFast(protowire.AppendVarint(b, uint64(size)), m, size)
}

// validText reports whether all strings in m are known to be valid UTF-8. The generated encoders do
// not check this, and a record with an invalid string could never be decoded.
func validText(m fastMessage) bool {
	switch m := m.(type) {
	case *eventv1.SubmitJob:
		return validSpec(m.GetSpec())
	case *eventv1.JobSubmitted:
		return validSpec(m.GetSpec())
	case *eventv1.DispatchSlot:
		return utf8.ValidString(m.GetGroup())
	case *eventv1.AssignmentDispatched:
		return utf8.ValidString(m.GetGroup())
	case *eventv1.ReturnResult:
		return utf8.ValidString(m.GetDetail()) && validDiagnosis(m.GetDiagnosis())
	case *eventv1.RecordReplica:
		return utf8.ValidString(m.GetGroup()) && validDiagnosis(m.GetDiagnosis())
	case *eventv1.ReplicaReturned:
		return utf8.ValidString(m.GetGroup()) && validDiagnosis(m.GetDiagnosis())
	case *eventv1.ResultReturned:
		return validDiagnosis(m.GetDiagnosis())
	case *eventv1.TaskVerified:
		return true
	}
	return false
}

func validDiagnosis(d *eventv1.Diagnosis) bool {
	return utf8.ValidString(d.GetCause()) && utf8.ValidString(d.GetStderr())
}

func validSpec(s *eventv1.JobSpec) bool {
	valid := utf8.ValidString
	ok := valid(s.GetTenant()) && valid(s.GetPipeline()) && valid(s.GetRequestId()) && valid(s.GetReplaces()) &&
		valid(s.GetPool())
	ok = ok && valid(s.GetTitle()) && valid(s.GetContinues()) && valid(s.GetSegment().GetJob())
	for _, l := range s.GetLabels() {
		ok = ok && valid(l.GetKey()) && valid(l.GetValue())
	}
	for _, p := range s.GetSegment().GetWorkers() {
		ok = ok && valid(p.GetGroup())
	}
	for _, p := range s.GetBarred() {
		ok = ok && valid(p.GetGroup())
	}
	return ok
}
