package operator

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestEveryStreamHasAHeartbeat(t *testing.T) {
	for path := range methods {
		has := procedures[path].heartbeat != nil
		if has != isStreaming(path) {
			t.Errorf("%s: has a heartbeat: %t, streams: %t", path, has, isStreaming(path))
		}
	}
}

// Clients that are unaware of heartbeats must be able to read them as ordinary messages.
func TestHeartbeatsCarryNoNewData(t *testing.T) {
	pipeline := &operatorv1.WatchPipelineResponse{Pipeline: &operatorv1.Pipeline{Id: "p"}}
	for name, c := range map[string]struct {
		make       heartbeatFunc
		last, want proto.Message
	}{
		"pipeline":                          {repeatLast, pipeline, pipeline},
		"pipeline before the first message": {repeatLast, nil, nil},
		"jobs":                              {jobsHeartbeat, &operatorv1.WatchJobsResponse{Updates: make([]*operatorv1.JobUpdate, 2), Position: 7}, &operatorv1.WatchJobsResponse{Position: 7}},
		"events":                            {eventsHeartbeat, &operatorv1.ReadEventsResponse{Events: make([]*operatorv1.Event, 2), Live: true}, &operatorv1.ReadEventsResponse{Live: true}},
		"output":                            {outputHeartbeat, &operatorv1.DownloadOutputResponse{Chunk: 3, Data: []byte("x")}, &operatorv1.DownloadOutputResponse{Chunk: 3}},
		"output before the first message":   {outputHeartbeat, nil, nil},
	} {
		if got := c.make(c.last); (got == nil) != (c.want == nil) || got != nil && !proto.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	if h := (Config{}).withDefaults().Heartbeat; h > 20*time.Second {
		t.Errorf("the heartbeat interval is %s, but some proxies close connections after 30 s", h)
	}
}
