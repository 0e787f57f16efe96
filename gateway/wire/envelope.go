package wire

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// FromWorker and FromOrchestrator are envelopes with a single oneof field, which the protobuf
// library handles by reflection. This file encodes and decodes the envelope directly for the
// messages that every task needs. The resulting bytes are the same.

const (
	fieldTaskAck     = 6
	fieldTaskResult  = 8
	fieldTaskAssign  = 6
	fieldTaskSettled = 8
	fieldDiagnosis   = 12 // of TaskResult
)

// appendEnvelope appends an envelope that holds m in field num.
func appendEnvelope(b []byte, num protowire.Number, m proto.Message) ([]byte, error) {
	b = protowire.AppendTag(b, num, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(proto.Size(m)))
	return proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
}

// parseEnvelope returns the field number and content of an envelope. ok is false unless b consists
// of exactly one length-delimited field.
func parseEnvelope(b []byte) (num protowire.Number, content []byte, ok bool) {
	num, kind, n := protowire.ConsumeTag(b)
	if n < 0 || kind != protowire.BytesType {
		return 0, nil, false
	}
	content, k := protowire.ConsumeBytes(b[n:])
	if k < 0 || n+k != len(b) {
		return 0, nil, false
	}
	return num, content, true
}

// withoutField returns a copy of an encoded message without the field num. Malformed input stays
// malformed, unless the fault lies within that field's value.
func withoutField(b []byte, num protowire.Number) (rest []byte) {
	for len(b) > 0 {
		field, _, n := protowire.ConsumeField(b)
		if n < 0 {
			return append(rest, b...)
		}
		if field != num {
			rest = append(rest, b[:n]...)
		}
		b = b[n:]
	}
	return rest
}

var unmarshalOptions = proto.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: 16}

// fastFromWorker decodes the most frequent kinds of message. ok is false for other kinds and for
// malformed input.
func fastFromWorker(b []byte) (m *workerv1.FromWorker, ok bool) {
	num, content, ok := parseEnvelope(b)
	if !ok {
		return nil, false
	}
	switch num {
	case fieldTaskResult:
		v := &struct {
			m workerv1.FromWorker
			k workerv1.FromWorker_TaskResult
			r workerv1.TaskResult
		}{}
		v.k.TaskResult, v.m.Kind = &v.r, &v.k
		// A diagnosis is optional, so a malformed one, such as invalid UTF-8, must not cost the result.
		return &v.m, unmarshalOptions.Unmarshal(content, &v.r) == nil ||
			unmarshalOptions.Unmarshal(withoutField(content, fieldDiagnosis), &v.r) == nil
	case fieldTaskAck:
		v := &struct {
			m workerv1.FromWorker
			k workerv1.FromWorker_TaskAck
			a workerv1.TaskAck
		}{}
		v.k.TaskAck, v.m.Kind = &v.a, &v.k
		return &v.m, unmarshalOptions.Unmarshal(content, &v.a) == nil
	}
	return nil, false
}

// fastFromOrchestrator is like fastFromWorker, for messages from the orchestrator.
func fastFromOrchestrator(b []byte) (m *workerv1.FromOrchestrator, ok bool) {
	num, content, ok := parseEnvelope(b)
	if !ok {
		return nil, false
	}
	switch num {
	case fieldTaskAssign:
		v := &struct {
			m workerv1.FromOrchestrator
			k workerv1.FromOrchestrator_TaskAssign
			a workerv1.TaskAssign
		}{}
		v.k.TaskAssign, v.m.Kind = &v.a, &v.k
		return &v.m, unmarshalOptions.Unmarshal(content, &v.a) == nil
	case fieldTaskSettled:
		v := &struct {
			m workerv1.FromOrchestrator
			k workerv1.FromOrchestrator_TaskSettled
			s workerv1.TaskSettled
		}{}
		v.k.TaskSettled, v.m.Kind = &v.s, &v.k
		return &v.m, unmarshalOptions.Unmarshal(content, &v.s) == nil
	}
	return nil, false
}
