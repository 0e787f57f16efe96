package gateway

import (
	"strconv"
	"testing"
	"time"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestReportsAreLimitedPerWorkerAndInTotal(t *testing.T) {
	var s reportStore
	put := func(worker byte, job int) bool {
		return s.put([32]byte{worker}, report{content: &operatorv1.TaskReport{Job: strconv.Itoa(job)}})
	}
	kept := 0
	for worker := range byte(100) {
		for job := range 2 * maxWorkerReports {
			if put(worker, job) {
				kept++
			}
		}
		if want := min((int(worker)+1)*maxWorkerReports, maxReports); kept != want {
			t.Fatalf("%d workers have %d reports, want %d", worker+1, kept, want)
		}
	}
	if !put(0, 0) {
		t.Error("a full store does not update a report")
	}
	now := time.Now()
	s.end([32]byte{0}, "0", 0, now)
	s.expire(now.Add(time.Second))
	if !put(200, 0) || put(200, 1) {
		t.Error("an expired report does not make space for exactly one other")
	}
}
