package audit_test

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/audit/audittest"
)

func TestAuditsSkipAndCountForeignStreams(t *testing.T) {
	w := audittest.New(t)
	w.Submit(true)
	w.Work()
	before := replay(t, w.Log, audit.Options{Blobs: w})
	for _, e := range [][3]string{
		{"shardytest-X-s", "Reading", "{}"}, // as the conformance suite writes it
		{"job-42", "JobSubmitted", "{}"},
		{"job-42", "TaskVerified", "{}"},
		{"$$job-42", "$metadata", `{"$maxCount":1}`},
		{"$$policy-default", "$metadata", `{"$maxAge":60}`},
	} {
		d := eventstest.Draft(e[1])
		d.JSON, d.Data = true, []byte(e[2])
		if _, err := w.Log.Append(t.Context(), e[0], events.Any, d); err != nil {
			t.Fatal(err)
		}
	}
	foreign, limits := projections.Foreign{Streams: 2, Events: 3}, []projections.Limit{{Stream: "policy-default", Setting: "$maxAge=60"}}
	r := replay(t, w.Log, audit.Options{Blobs: w})
	if !r.Clean() || r.Events != before.Events || r.History != before.History || r.Foreign != foreign || !slices.Equal(r.Retention.Limits, limits) {
		t.Errorf("replay: %+v", r)
	}
	c, err := audit.WhatIf(t.Context(), w.Log, audit.WhatIfOptions{Alternatives: []audit.Alternative{{Name: "same"}}})
	if err != nil || c.Jobs != 1 || c.Unreadable+c.Open > 0 || c.Foreign != foreign || !slices.Equal(c.Retention.Limits, limits) {
		t.Errorf("what-if: %+v, %v", c, err)
	}
}
