package demo

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// LongTask reports on the job whose workers were all replaced after each segment.
type LongTask struct {
	Segments int `json:"segments"`
	Workers  int `json:"workers"` // the distinct workers that computed them
}

const (
	longTaskModule = "collatz"
	longTaskFuel   = 3600 * longchunk.FuelPerSecond
	// longTaskSegment is far shorter than the default, so that the demo takes seconds.
	longTaskSegment = longchunk.FuelPerSecond / 4
)

// runLongTask runs a program in segments, and compares its output with that of an uninterrupted run. It ends all earlier
// workers.
func (d *session) runLongTask(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, admissionTimeout, errors.New("timed out waiting for its segments"))
	defer cancel()
	input := []byte("4000000")
	if d.cfg.Quick {
		input = []byte("1500000")
	}
	if err := d.replaceWorkers(); err != nil {
		return err
	}
	id, err := d.submitLongTask(ctx, input)
	if err != nil {
		return err
	}
	verdict, err := d.followLongTask(ctx, id)
	if err != nil {
		return err
	}
	want, err := runUninterrupted(ctx, input)
	if err != nil {
		return err
	}
	if !proto.Equal(verdict.Output, segment.RefOf(want)) {
		return fmt.Errorf("%w: the output differs from that of an uninterrupted run", ErrWrong)
	}
	d.console.printf("long task: the output equals that of an uninterrupted run")
	return nil
}

// replaceWorkers kills all workers, and starts a pair with new keys.
func (d *session) replaceWorkers() error {
	for _, w := range d.workers {
		select {
		case <-w.proc.Done():
		default:
			w.proc.Kill()
		}
	}
	for range 2 {
		w := &worker{name: fmt.Sprint("successor-", len(d.workers)+1), kind: honest, server: d.client.address}
		if err := d.startWorker(w); err != nil {
			return err
		}
	}
	return nil
}

func (d *session) submitLongTask(ctx context.Context, input []byte) (id string, err error) {
	admitted, err := d.client.modules.AdmitModule(ctx, &operatorv1.AdmitModuleRequest{
		Module:  examples.Module(longTaskModule),
		Program: &operatorv1.Program{Resumable: true},
	})
	if err != nil {
		return "", err
	}
	res, err := d.client.jobs.SubmitJobs(ctx, &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{
		Spec:    &eventv1.JobSpec{Module: admitted.Module.Name, FuelLimit: longTaskFuel, SegmentFuel: longTaskSegment},
		Payload: input,
	}}})
	if err != nil {
		return "", err
	}
	job := res.Jobs[0]
	if job.Code != 0 {
		return "", errors.New(job.Detail)
	}
	d.console.printf("long task: submitted a C program that searches for long Collatz sequences as job %s", job.Id)
	return job.Id, nil
}

// followLongTask replaces the workers after each segment, and returns the job's verdict.
func (d *session) followLongTask(ctx context.Context, id string) (*eventv1.TaskVerified, error) {
	stream, err := d.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{
		Follow: true,
		Types:  []string{"SegmentsRecorded", "TaskVerified", "JobDeadLettered"},
	})
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	var chain segment.Chain
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			if e.Stream != actors.JobAddress(id).Stream() {
				continue
			}
			fact, err := decodeFact(e)
			if err != nil {
				return nil, err
			}
			switch f := fact.(type) {
			case *eventv1.JobDeadLettered:
				return nil, errors.New(f.Detail)
			case *eventv1.TaskVerified:
				d.sum.LongTask = summariseChain(chain)
				return f, nil
			}
			chain = chain.Apply(fact)
			if chain.Last().GetEnd() != segment.State {
				continue
			}
			if err := d.replaceWorkers(); err != nil {
				return nil, err
			}
			d.console.printf("long task: segment %d is verified; killed all workers, and started new ones", chain.Len())
		}
	}
	return nil, errors.Join(errors.New("the job has no verdict"), context.Cause(ctx), stream.Err())
}

func summariseChain(c segment.Chain) *LongTask {
	workers := map[string]bool{}
	for _, s := range c.Segments {
		for _, w := range s.Workers {
			workers[string(w.Worker)] = true
		}
	}
	return &LongTask{Segments: len(c.Segments), Workers: len(workers)}
}

// runUninterrupted runs the program's ordinary module in a local sandbox.
func runUninterrupted(ctx context.Context, input []byte) ([]byte, error) {
	form, err := link.Prepare(examples.Module(longTaskModule), false)
	if err != nil {
		return nil, err
	}
	box, err := sandbox.New(sandbox.Config{RunTimeout: admissionTimeout})
	if err != nil {
		return nil, err
	}
	defer box.Close()
	name := sha256.Sum256(form.Metered)
	if err := box.Load(ctx, name, form.Metered); err != nil {
		return nil, err
	}
	res, err := box.Run(ctx, sandbox.Task{Module: name, Input: input, FuelLimit: longTaskFuel})
	if err == nil && res.Status != sandbox.OK {
		err = fmt.Errorf("the uninterrupted run has ended with %s: %s", res.Status, res.Detail)
	}
	return res.Output, err
}
