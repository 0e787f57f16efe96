package readmodel

import (
	"context"
	"math"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	addLatency = `INSERT INTO latencies (step, at, bucket, n) VALUES (?, ?, ?, ?)
		ON CONFLICT DO UPDATE SET n = n + excluded.n`
	trimLatencies = `DELETE FROM latencies WHERE step = ? AND at < ?`
	readLatencies = `SELECT bucket, n FROM latencies WHERE step = ? AND at >= ? AND at < ?`
)

// bucketsPerOctave is the number of latency buckets per doubling of the latency. Each bucket is
// thus 9% wide, and its midpoint is off by at most 4.5%.
const bucketsPerOctave = 8

// maxBucket is the bucket for all latencies above about 12 days.
const maxBucket = 40 * bucketsPerOctave

// A latencyAt identifies a latency bucket of the verdicts in one second.
type latencyAt struct{ second, bucket int64 }

func bucketOf(us int64) int64 {
	return min(int64(bucketsPerOctave*math.Log2(float64(max(us, 1)))), maxBucket)
}

func middleOf(bucket int) time.Duration {
	return time.Duration(math.Exp2((float64(bucket)+.5)/bucketsPerOctave)) * time.Microsecond
}

// latencyDeltas holds the number of verdicts that a batch adds to each latency bucket.
type latencyDeltas map[latencyAt]int64

// add records the time from a job's submission to its verdict. It counts only clients'
// jobs, not the jobs that test workers.
func (d latencyDeltas) add(j *job, appended time.Time) {
	if j.kind == eventv1.JobKind_JOB_KIND_STANDARD && j.segmentOf == "" {
		d[latencyAt{second: appended.Unix(), bucket: bucketOf(j.decided - j.submitted)}]++
	}
}

func (d latencyDeltas) write(ctx context.Context, w *conn, o *Options) error {
	if len(d) == 0 {
		return nil
	}
	steps, newest := map[[3]int64]int64{}, int64(0)
	for k, n := range d {
		newest = max(newest, k.second)
		for _, step := range []int64{stepMinute, stepHour} {
			steps[[3]int64{step, k.second - mod(k.second, step), k.bucket}] += n
		}
	}
	for k, n := range steps {
		if err := w.run(ctx, addLatency, k[0], k[1], k[2], n); err != nil {
			return err
		}
	}
	if err := w.run(ctx, trimLatencies, stepMinute, newest-int64(o.PerMinute.Seconds())); err != nil {
		return err
	}
	return w.run(ctx, trimLatencies, stepHour, newest-int64(o.PerHour.Seconds()))
}

// Latency summarises the time that clients' jobs took from submission to verdict. The durations are
// accurate to 5%.
type Latency struct {
	Jobs     uint64 // number of verified jobs
	P50, P99 time.Duration
}

// Latency returns the latency of the verdicts in [since, until). The range is extended to whole
// minutes, or to whole hours if it is longer than 12 hours.
func (m *Model) Latency(ctx context.Context, since, until time.Time) (Latency, error) {
	step := int64(stepMinute)
	if until.Sub(since) > 12*time.Hour {
		step = stepHour
	}
	var buckets [maxBucket + 1]uint64
	var l Latency
	from := since.Unix()
	err := m.read(ctx, func(c *conn) error {
		return c.each(ctx, readLatencies, []any{step, from - mod(from, step), until.Unix()}, func(r row) error {
			if b := r.int(0); b >= 0 && b <= maxBucket {
				buckets[b] += uint64(r.int(1))
				l.Jobs += uint64(r.int(1))
			}
			return nil
		})
	})
	if err != nil || l.Jobs == 0 {
		return l, err
	}
	l.P50, l.P99 = quantile(buckets[:], l.Jobs, .5), quantile(buckets[:], l.Jobs, .99)
	return l, nil
}

// quantile returns the duration that the given share of the samples did not exceed. The argument
// all is the total number of samples in the buckets.
func quantile(buckets []uint64, all uint64, share float64) time.Duration {
	rank := uint64(math.Ceil(share * float64(all)))
	seen := uint64(0)
	for i, n := range buckets {
		seen += n
		if seen >= rank {
			return middleOf(i)
		}
	}
	return 0
}
