package main

import (
	"context"
	"fmt"
	"os"
	"time"
)

// pastPart is how many jobs one load of the past has: it remembers each.
const pastPart = 500_000

// makePast has so many jobs verified, as any others are, by workers that leave afterwards.
func (d *deployment) makePast(ctx context.Context, jobs int) error {
	if err := d.startWorkers(ctx, workerProcesses); err != nil {
		return err
	}
	defer d.stopWorkers()
	for done := 0; done < jobs; done += pastPart {
		n, begun := min(jobs-done, pastPart), time.Now()
		part, end := context.WithCancel(ctx)
		l, err := d.client.streamed(part)
		if err == nil {
			err = l.many(part, n, d.cfg.window, true)
		}
		if end(); err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "past: %d of %d jobs, %.0f a second, server %.0f MiB\n",
			done+n, jobs, float64(n)/time.Since(begun).Seconds(), d.meter.rss()[serverGroup])
	}
	return nil
}
