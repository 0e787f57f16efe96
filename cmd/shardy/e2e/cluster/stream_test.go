package cluster

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// TestStreamedJobsOnEveryMember runs a RunJobs call on a full and on a lean member. Half of the jobs
// have request IDs, so other members own most of those. The third member is killed while it has
// some of them, and both calls must still report every outcome once.
func TestStreamedJobsOnEveryMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	streaming := []*node{c.addNode(), c.addNode("--lean")}
	victim := c.addNode()
	c.start()
	primes := c.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(60*time.Second))
	defer cancel()

	const each = 40
	tasks := site.SmallTasks(site.Rand(t), each*len(streaming))
	var accepted, ended sync.WaitGroup
	for i, x := range streaming {
		own := tasks[i*each:][:each]
		jobs := site.NewSubmitRequest(primes, x.name, own, nil).Jobs
		for _, j := range jobs[:each/2] {
			j.Spec.RequestId = ""
		}
		stream, err := operatorv1connect.NewJobStreamServiceClient(&http.Client{Transport: transport}, "http://"+x.addr).RunJobs(ctx)
		c.Must(err)
		c.Must(errors.Join(stream.Send(&operatorv1.RunJobsRequest{Jobs: jobs}), stream.CloseRequest()))
		accepted.Add(1)
		allAccepted := sync.OnceFunc(accepted.Done)
		ended.Go(func() {
			defer allAccepted()
			submitted, verified := 0, 0
			res, err := stream.Receive()
			for ; err == nil; res, err = stream.Receive() {
				for _, j := range res.Submitted {
					if own[submitted].ID, submitted = j.Id, submitted+1; submitted == each {
						allAccepted()
					}
				}
				for _, e := range res.Ended {
					if e.Update.State == operatorv1.JobState_JOB_STATE_VERIFIED && e.Update.Id == own[e.Index].ID {
						verified++
					}
				}
			}
			if !errors.Is(err, io.EOF) || verified != each {
				t.Errorf("%s reported %d of %d verdicts: %v", x.name, verified, each, err)
			}
		})
	}
	accepted.Wait()
	victim.Kill()
	c.nodes = streaming
	c.startWorkers(2)
	ended.Wait()
	h := c.stopAndCheck()
	c.CheckOutputs(h, tasks)
	if n := c.CheckVerifiedOnce(h); n != len(tasks) {
		t.Errorf("%d jobs in the log, want %d", n, len(tasks))
	}
}
