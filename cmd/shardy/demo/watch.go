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

// admissionTimeout is how long the benchmarks of all workers may take in total. They may run on a
// busy machine.
const admissionTimeout = 5 * time.Minute

// awaitWorkers waits until every worker is admitted. Jobs that finished before the dishonest
// workers joined would demonstrate nothing.
func (d *session) awaitWorkers(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, admissionTimeout,
		errors.New("timed out waiting for all workers to be admitted"))
	defer cancel()
	stream, err := d.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{
		Follow: true,
		Types:  []string{"WorkerAdmitted", "AdmissionRejected"},
	})
	if err != nil {
		return err
	}
	defer stream.Close()
	admitted := map[string]bool{}
	var refused error // the most recent rejection
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			// A rejection is not fatal. Other load on the machine may have slowed the worker's
			// benchmark, and the worker retries by itself.
			if e.Type == "AdmissionRejected" {
				refused = fmt.Errorf("%s was not admitted: %s", e.Stream, e.DataJson)
				d.console.printf("%v; the worker will retry", refused)
				continue
			}
			admitted[e.Stream] = true
		}
		if len(admitted) >= len(d.workers)+d.foreignWorkers {
			d.console.printf("all workers of %s have proven their capacity in a benchmark", d.node)
			return nil
		}
	}
	return errors.Join(context.Cause(ctx), refused, stream.Err())
}

// fault is a failure to inject into the demo once quarters/4 of a pipeline's chunks are done.
type fault struct {
	quarters int
	inject   func(context.Context) error
}

// watch shows the pipelines' progress and kills a worker when a quarter of the image is done. In a
// cluster it also kills one member and suspends another.
func (d *session) watch(ctx context.Context, workloads []*workload) error {
	faults := map[*workload][]fault{workloads[0]: {{quarters: 1, inject: d.killWorker}}}
	if d.members != nil {
		faults[workloads[0]] = append(faults[workloads[0]], fault{quarters: 2, inject: d.killMember})
		faults[workloads[1]] = []fault{{quarters: 2, inject: d.freezeMember}}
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
			d.console.printf("%s: %s", p.title, now.Statement)
			p.completed = now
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

// killWorker waits until an honest worker has acknowledged a task, and kills its process while it
// holds the task.
func (d *session) killWorker(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := d.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{
		Follow: true,
		Types:  []string{"AssignmentDispatched", "TaskAcked"},
	})
	if err != nil {
		return err
	}
	defer stream.Close()
	byKey := map[string]*worker{}
	for _, w := range d.workers {
		byKey[w.key] = w
	}
	holder := map[string]string{} // worker key by assignment stream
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
			d.console.printf("killed %s (pid %d) while it was running %s", w.name, w.proc.Pid(), e.Stream)
			return nil
		}
	}
	return stream.Err()
}
