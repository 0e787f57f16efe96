package demo

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"

	"google.golang.org/protobuf/proto"
)

// admission is how long all workers together may take to prove their hardware, one after another, on a busy machine.
const admissionTimeout = 5 * time.Minute

// awaitWorkers waits until every worker is admitted: work that is done before the liars have joined shows nothing.
func (d *session) awaitWorkers(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, admissionTimeout, errors.New("not all workers were admitted in time"))
	defer cancel()
	stream, err := d.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{Follow: true, Types: []string{"WorkerAdmitted", "AdmissionRejected"}})
	if err != nil {
		return err
	}
	defer stream.Close()
	admitted := map[string]bool{}
	var refused error // the last one
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			if e.Type == "AdmissionRejected" { // it comes again by itself: other work may have kept it from its answer
				refused = fmt.Errorf("%s was not admitted: %s", e.Stream, e.DataJson)
				d.console.printf("%v; it tries again", refused)
				continue
			}
			admitted[e.Stream] = true
		}
		if len(admitted) >= len(d.workers) {
			d.console.printf("all workers of %s have proven their hardware", d.node)
			return nil
		}
	}
	return errors.Join(context.Cause(ctx), refused, stream.Err())
}

// fault is something bad that happens when a quarter, two or three of a pipeline are done.
type fault struct {
	quarters int
	inject   func(context.Context) error
}

// watch draws the pipelines' progress, and kills a worker when a quarter of the picture is done. Of several processes one
// is killed and one frozen.
func (d *session) watch(ctx context.Context, workloads []*workload) error {
	faults := map[*workload][]fault{workloads[0]: {{1, d.killWorker}}}
	if d.members != nil {
		faults[workloads[0]] = append(faults[workloads[0]], fault{2, d.killMember})
		faults[workloads[1]] = []fault{{2, d.freezeMember}}
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, p := range workloads {
		left := faults[p]
		group.Go(func() error {
			return d.follow(ctx, p, func(done uint32) error {
				for len(left) > 0 && int(done)*4 >= left[0].quarters*p.chunks {
					inject := left[0].inject
					left = left[1:]
					group.Go(func() error { return inject(ctx) })
				}
				return nil
			})
		})
	}
	return group.Wait()
}

func (d *session) follow(ctx context.Context, p *workload, each func(settled uint32) error) error {
	stream, err := d.client.pipelines.WatchPipeline(ctx, &operatorv1.WatchPipelineRequest{Id: p.pipeline})
	if err != nil {
		return err
	}
	defer stream.Close()
	for stream.Receive() {
		now := stream.Msg().Pipeline
		d.console.progress(p.title, int(now.Settled), p.chunks)
		if err := each(now.Settled); err != nil {
			return err
		}
		switch now.State {
		case operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
			d.console.progress(p.title, p.chunks, p.chunks)
			return nil
		case operatorv1.PipelineState_PIPELINE_STATE_FAILED, operatorv1.PipelineState_PIPELINE_STATE_CANCELLED:
			return fmt.Errorf("%w: the %s ended as %s: %s", ErrWrong, p.title, now.State, now.Detail)
		}
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("watch the %s: %w", p.title, err)
	}
	return fmt.Errorf("watch the %s: the stream ended early", p.title)
}

// kill waits until some honest worker has acked a task and ends its process at once, with the task in its hands.
func (d *session) killWorker(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := d.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{Follow: true, Types: []string{"AssignmentDispatched", "TaskAcked"}})
	if err != nil {
		return err
	}
	defer stream.Close()
	byKey := map[string]*worker{}
	for _, w := range d.workers {
		byKey[w.key] = w
	}
	holder := map[string]string{} // slot -> key
	live := false
	for stream.Receive() {
		live = live || stream.Msg().Live
		for _, e := range stream.Msg().Events {
			if e.Type == "AssignmentDispatched" {
				f := new(eventv1.AssignmentDispatched)
				if err := proto.Unmarshal(e.Data, f); err != nil {
					return err
				}
				holder[e.Stream] = hex.EncodeToString(f.Worker)
				continue
			}
			w := byKey[holder[e.Stream]]
			if !live || w == nil || w.kind != honest || rand.IntN(2) == 0 {
				continue
			}
			w.proc.Kill()
			d.sum.Killed = w.name
			d.console.printf("killed %s (pid %d) with %s in its hands", w.name, w.proc.Pid(), e.Stream)
			return nil
		}
	}
	return stream.Err()
}
