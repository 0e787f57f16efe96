package readmodel

import (
	"log/slog"
	"time"
)

// Options configures a Model. The zero value suits most uses.
type Options struct {
	// ClosedJobs is the number of verified, cancelled and discarded jobs to keep, with their
	// attempts. The oldest are pruned first. Open and dead-lettered jobs are never pruned. The
	// default is 1,000,000, at 300 bytes to 1.5 KiB each. A negative value keeps all.
	ClosedJobs int
	// ClosedPipelines is the number of ended pipelines to keep. The default is 100,000. A negative
	// value keeps all.
	ClosedPipelines int
	// Workers is the number of workers to keep. Beyond it, the earliest registered workers are
	// pruned, unless they are connected, draining or banned. The default is 100,000.
	Workers int
	// Sessions is the number of sessions to keep per worker. The default is 100.
	Sessions int
	// PerSecond, PerMinute and PerHour are the retention periods of the throughput series at each
	// resolution. The defaults are 6 hours, 14 days and 5 years.
	PerSecond, PerMinute, PerHour time.Duration
	// Readers is the number of queries that can run concurrently. The default is 4.
	Readers int
	// Logger receives warnings, such as that a database had to be rebuilt. The default is
	// slog.Default().
	Logger *slog.Logger

	packFrom int // overrides minJobsToPack in tests
}

func (o Options) withDefaults() Options {
	for _, d := range []struct {
		v   *int
		def int
	}{{&o.ClosedJobs, 1_000_000}, {&o.ClosedPipelines, 100_000}, {&o.Workers, 100_000}, {&o.Sessions, 100}, {&o.Readers, 4}} {
		if *d.v == 0 {
			*d.v = d.def
		}
	}
	for _, d := range []struct {
		v   *time.Duration
		def time.Duration
	}{{&o.PerSecond, 6 * time.Hour}, {&o.PerMinute, 14 * 24 * time.Hour}, {&o.PerHour, 5 * 365 * 24 * time.Hour}} {
		if *d.v <= 0 {
			*d.v = d.def
		}
	}
	if o.packFrom == 0 {
		o.packFrom = minJobsToPack
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return o
}
