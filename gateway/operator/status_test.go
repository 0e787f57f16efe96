package operator_test

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// oneJobEach counts one open job for each tenant of a query.
type oneJobEach struct{ operator.Counts }

func (oneJobEach) CountJobs(_ context.Context, q readmodel.JobQuery) ([]*operatorv1.JobCount, error) {
	return []*operatorv1.JobCount{{State: operatorv1.JobState_JOB_STATE_OPEN, Count: uint64(len(q.Tenants))}}, nil
}

func TestStatusCountsOnlyAClientsOwnWork(t *testing.T) {
	all := &operatorv1.GetStatusResponse{
		OpenJobs: 9, DeadLetters: 9, WaitingSlots: 9, InFlight: 9, Counters: []*operatorv1.Counter{{Value: 9}},
		DiskForecast: "full in 9 days", DaysUntilDiskFull: new(9.0),
	}
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
		d.Counts = oneJobEach{}
		d.Status = func(context.Context) (*operatorv1.GetStatusResponse, error) { return proto.CloneOf(all), nil }
	})
	for token, want := range map[string]*operatorv1.GetStatusResponse{"ops": all, "alice": {OpenJobs: 1}} {
		got, err := dial(w, token).GetStatus(t.Context(), &operatorv1.GetStatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		got.Head = 0
		got.MaxPipelineChunks = 0
		got.Blocks = false
		want.MaxSharedBytes = 1 << 30 // Every caller learns the limit, which is the default here.
		if !proto.Equal(got, want) {
			t.Errorf("%s sees %v, want %v", token, got, want)
		}
	}
}
