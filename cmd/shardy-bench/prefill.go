package main

import (
	"context"
	"fmt"
	"os"
	"time"
)

// prefillBatch is the maximum number of jobs that prefill submits through one load value. It bounds
// memory, because a load keeps a record of every job that it has submitted.
const prefillBatch = 500_000

// prefill runs the given number of jobs to completion, and then stops the workers.
func (d *deployment) prefill(ctx context.Context, jobs int) error {
	if err := d.startWorkers(ctx, workerProcesses); err != nil {
		return err
	}
	defer d.stopWorkers()
	for done := 0; done < jobs; done += prefillBatch {
		n, begun := min(jobs-done, prefillBatch), time.Now()
		part, end := context.WithCancel(ctx)
		l, err := d.client.streamed(part)
		if err == nil {
			l.firstPayload = d.prefilled
			d.prefilled += uint64(n)
			err = l.submitMany(part, n, d.cfg.window, true)
		}
		if end(); err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "prefill: %d of %d jobs, %.0f jobs/s, server RSS %.0f MiB\n",
			done+n, jobs, float64(n)/time.Since(begun).Seconds(), d.meter.rss()[serverGroup])
	}
	return nil
}
