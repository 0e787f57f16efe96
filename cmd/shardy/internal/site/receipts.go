package site

import (
	"fmt"
	"maps"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/cmd/shardy/receipts"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// AwaitReceipts waits until each worker lists exactly one receipt for each of its results in the log, and no other.
func (s *Site) AwaitReceipts(workers ...*Worker) {
	s.Helper()
	for _, w := range workers {
		dir := receipts.Beside(filepath.Join(s.LogDir, w.Name+".key"))
		s.Poll(w.Name+" has the receipts for its results", func() bool { return s.HasAllReceipts(w.Key, dir) })
	}
}

// HasAllReceipts reports whether the receipts at path match the results that the log has of a worker.
func (s *Site) HasAllReceipts(worker, path string) bool {
	s.Helper()
	var listed struct {
		Receipts []struct {
			Kind, Job, Checksum string
			Slot                uint32
			Token               uint64
			Attested            bool
		}
	}
	s.MustRun("worker", "receipts", "--receipts-dir", path, "--limit", "0", "--json").JSON(s.T, &listed)
	got := map[string]int{}
	for _, r := range listed.Receipts {
		if r.Kind == "recorded" {
			got[fmt.Sprintln(actors.SlotAddress(r.Job, r.Slot).Stream(), r.Token, r.Checksum, r.Attested)]++
		}
	}
	want := s.resultsOf(worker)
	s.Logf("worker %.8s has receipts for %d results, and the log has %d", worker, len(got), len(want))
	return maps.Equal(got, want)
}

// resultsOf returns a description of each result that the log has of a worker.
func (s *Site) resultsOf(worker string) map[string]int {
	s.Helper()
	request := &operatorv1.ReadEventsRequest{Types: []string{"AssignmentDispatched", "ResultReturned"}}
	stream, err := s.Events.ReadEvents(s.Context(), request)
	s.Must(err)
	defer stream.Close()
	attempts := map[string]*eventv1.AssignmentDispatched{}
	results := map[string]int{}
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			if e.Type == "AssignmentDispatched" {
				attempts[e.Stream] = new(eventv1.AssignmentDispatched)
				s.Must(proto.Unmarshal(e.Data, attempts[e.Stream]))
			} else if attempt := attempts[e.Stream]; fmt.Sprintf("%x", attempt.GetWorker()) == worker {
				var r eventv1.ResultReturned
				s.Must(proto.Unmarshal(e.Data, &r))
				checksum := fmt.Sprintf("%x", quorum.Checksum(r.Status, r.Fuel, r.Output))
				results[fmt.Sprintln(e.Stream, attempt.Token, checksum, len(r.Attestation) > 0)]++
			}
		}
	}
	s.Must(stream.Err())
	return results
}
