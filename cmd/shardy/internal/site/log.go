package site

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Event is a decoded record of the event log.
type Event struct {
	Stream   string
	Position uint64
	Fact     events.Fact
}

var errTimeout = errors.New("timed out")

// AwaitEvent follows the log through the API, starting after the given position, and calls done for
// each event of the given types. It returns the position of the first event for which done returns
// true. The condition argument is a description for the failure message.
func (s *Site) AwaitEvent(condition string, after uint64, types []string, done func(*Event) bool) uint64 {
	s.Helper()
	ctx, cancel := context.WithTimeoutCause(s.Context(), Timeout(60*time.Second), errTimeout)
	defer cancel()
	stream, err := s.Events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{Follow: true, After: after, Types: types})
	s.Must(err)
	defer stream.Close()
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			f, err := events.NewFact(e.Type)
			s.Must(err)
			s.Must(proto.Unmarshal(e.Data, f))
			if done(&Event{e.Stream, e.Position, f}) {
				return e.Position
			}
		}
	}
	s.Fatalf("waiting until %s: %v", condition, errors.Join(context.Cause(ctx), stream.Err()))
	return 0
}

// Head returns the position of the last event in the log.
func (s *Site) Head() uint64 {
	s.Helper()
	status, err := s.System.GetStatus(s.Context(), &operatorv1.GetStatusRequest{})
	s.Must(err)
	return status.Head
}

// History summarises the jobs, verdicts and worker sessions in a complete log.
type History struct {
	Verified     map[string][]*eventv1.TaskVerified // by job ID
	DeadLettered map[string][]*eventv1.JobDeadLettered
	submitted    map[string]*eventv1.JobSubmitted
	Pipelines    map[string]int // number of PipelineCompleted events by pipeline ID
	Replicas     map[string]map[uint32]string
	Counts       map[string]int // number of records by event type
	Stripped     map[eventv1.StripReason]int
	Connected    map[string]int // number of connections by worker key
	Dispatched   map[string]int // number of dispatched slots by worker key
	attempts     attemptHistory
}

func (s *Site) eventLogDir() string { return filepath.Join(s.Dir, "log") }

// ReadHistory reads the log of a stopped orchestrator.
func (s *Site) ReadHistory() *History {
	s.Helper()
	log, err := pebblelog.Open(s.eventLogDir(), pebblelog.Options{})
	s.Must(err)
	defer log.Close()
	h := &History{
		Verified: map[string][]*eventv1.TaskVerified{}, DeadLettered: map[string][]*eventv1.JobDeadLettered{},
		submitted: map[string]*eventv1.JobSubmitted{}, Pipelines: map[string]int{}, Replicas: map[string]map[uint32]string{},
		Counts: map[string]int{}, Stripped: map[eventv1.StripReason]int{}, Connected: map[string]int{}, Dispatched: map[string]int{},
		attempts: attemptHistory{open: map[string]*attempt{}},
	}
	for r, err := range log.ReadAll(s.Context(), 0, events.Filter{}) {
		s.Must(err)
		if r.IsGap() {
			continue
		}
		f, err := events.Decode(r)
		s.Must(err)
		h.add(r, f)
	}
	return h
}

func (h *History) add(r events.Record, f events.Fact) {
	h.Counts[r.Type]++
	entityType, id := splitStream(r.Stream)
	switch f := f.(type) {
	case *eventv1.JobSubmitted:
		h.submitted[id] = f
	case *eventv1.TaskVerified:
		h.Verified[id] = append(h.Verified[id], f)
	case *eventv1.JobDeadLettered:
		h.DeadLettered[id] = append(h.DeadLettered[id], f)
	case *eventv1.PipelineCompleted:
		h.Pipelines[id]++
	case *eventv1.ReplicaReturned:
		if h.Replicas[id] == nil {
			h.Replicas[id] = map[uint32]string{}
		}
		h.Replicas[id][f.Slot] = fmt.Sprintf("%x", f.Worker)
	case *eventv1.AssignmentDispatched:
		h.Dispatched[fmt.Sprintf("%x", f.Worker)]++
		h.attempts.begin(id, r.Pos, f.Worker)
	case *eventv1.AssignmentStripped:
		h.Stripped[f.Reason]++
		h.attempts.end(id, r.Pos, f)
	case *eventv1.ResultReturned:
		h.attempts.end(id, r.Pos, nil)
	case *eventv1.WorkerConnected:
		if entityType == "worker" {
			h.Connected[id]++
		}
	}
}

// Contradicted returns, for each worker key, the number of results that a verdict or a dead letter
// contradicted.
func (h *History) Contradicted() map[string]int {
	n := map[string]int{}
	for job, all := range h.Verified {
		for _, v := range all {
			for _, slot := range v.Contradicted {
				n[h.Replicas[job][slot]]++
			}
		}
	}
	for job, all := range h.DeadLettered {
		for _, d := range all {
			for _, slot := range d.Contradicted {
				n[h.Replicas[job][slot]]++
			}
		}
	}
	return n
}
