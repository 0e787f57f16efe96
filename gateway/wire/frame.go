package wire

import (
	"google.golang.org/protobuf/proto"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// DecodeFromWorker decodes a message from a worker. Every error is an *Error.
func DecodeFromWorker(b []byte) (*workerv1.FromWorker, error) {
	if m, ok := fastFromWorker(b); ok && len(b) <= MaxMeta {
		return m, checkFromWorker(m)
	}
	m := new(workerv1.FromWorker)
	if err := decode(b, m); err != nil {
		return nil, err
	}
	return m, checkFromWorker(m)
}

// DecodeFromOrchestrator decodes a message from the orchestrator. Every error is an *Error.
func DecodeFromOrchestrator(b []byte) (*workerv1.FromOrchestrator, error) {
	if m, ok := fastFromOrchestrator(b); ok && len(b) <= MaxMeta {
		return m, checkFromOrchestrator(m)
	}
	m := new(workerv1.FromOrchestrator)
	if err := decode(b, m); err != nil {
		return nil, err
	}
	return m, checkFromOrchestrator(m)
}

// AppendFromWorker appends the encoding of m to b. It returns an *Error if m exceeds the protocol's
// limits.
func AppendFromWorker(b []byte, m *workerv1.FromWorker) ([]byte, error) {
	if err := checkFromWorker(m); err != nil {
		return b, err
	}
	begin := len(b)
	var err error
	switch k := m.GetKind().(type) {
	case *workerv1.FromWorker_TaskResult:
		b, err = appendEnvelope(b, fieldTaskResult, k.TaskResult)
	case *workerv1.FromWorker_TaskAck:
		b, err = appendEnvelope(b, fieldTaskAck, k.TaskAck)
	default:
		b, err = proto.MarshalOptions{}.MarshalAppend(b, m)
	}
	return checkEncoded(b, begin, err)
}

// AppendFromOrchestrator appends the encoding of m to b. It returns an *Error if m exceeds the
// protocol's limits.
func AppendFromOrchestrator(b []byte, m *workerv1.FromOrchestrator) ([]byte, error) {
	if err := checkFromOrchestrator(m); err != nil {
		return b, err
	}
	begin := len(b)
	var err error
	switch k := m.GetKind().(type) {
	case *workerv1.FromOrchestrator_TaskAssign:
		b, err = appendEnvelope(b, fieldTaskAssign, k.TaskAssign)
	case *workerv1.FromOrchestrator_TaskSettled:
		b, err = appendEnvelope(b, fieldTaskSettled, k.TaskSettled)
	default:
		b, err = proto.MarshalOptions{}.MarshalAppend(b, m)
	}
	return checkEncoded(b, begin, err)
}

func decode(b []byte, m proto.Message) error {
	if len(b) > MaxMeta {
		return Errorf(workerv1.ErrorCode_ERROR_CODE_TOO_LARGE, "the message has %d bytes, but the limit is %d", len(b), MaxMeta)
	}
	// Unknown fields are discarded, because a newer peer may send fields that this version does not
	// have.
	if err := unmarshalOptions.Unmarshal(b, m); err != nil {
		return Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "the data is not a valid %s message", Subprotocol)
	}
	return nil
}

// checkEncoded checks the encoding error and the size of the message in b[begin:]. On failure it
// truncates b to begin.
func checkEncoded(b []byte, begin int, err error) ([]byte, error) {
	if err != nil {
		return b[:begin], Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "cannot encode: %v", err)
	}
	if len(b)-begin > MaxMeta {
		return b[:begin], Errorf(workerv1.ErrorCode_ERROR_CODE_TOO_LARGE, "the message has %d bytes, but the limit is %d", len(b)-begin, MaxMeta)
	}
	return b, nil
}
