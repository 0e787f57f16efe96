package readmodel

import (
	"context"
	"time"
)

// A counter is the key of a row of the counters table. Counters are maintained incrementally so
// that queries need not count rows.
type counter struct {
	family int
	scope  string // the tenant or pipeline, for families that count per tenant or pipeline
	a, b   int64
}

// These are the counter families, stored in the column "what". The brackets give the meanings of
// counter.a and counter.b.
const (
	countJobs            = iota + 1 // all jobs [kind, state]
	countTenantJobs                 // jobs of a tenant [kind, state]
	countPipelineJobs               // jobs of a pipeline [0, state]
	countPipelines                  // all pipelines [state]
	countTenantPipelines            // pipelines of a tenant [state]
	countWorkers                    // workers [tier, state]
	countDead                       // all dead letters [reason]
	countTenantDead                 // dead letters of a tenant [reason]
	countTotals                     // overall totals [one of the total constants]
)

// These are the values of counter.a in the family countTotals.
const (
	totalVerdicts = iota + 1
	totalContradicted
	totalMismatches
	totalModules
	totalRefused
	totalIncompleteBefore // not a count, but Totals.IncompleteBefore in Unix microseconds
)

// counterDeltas holds the amounts by which a batch changes the counters.
type counterDeltas map[counter]int64

func (d counterDeltas) add(c counter, by int64) { d[c] += by }

// moveJob moves a job from the counters of one state to those of another. State 0 means that the
// job is not stored.
func (d counterDeltas) moveJob(j *job, from, to int64) {
	for _, m := range []struct{ state, by int64 }{{state: from, by: -1}, {state: to, by: 1}} {
		if m.state == 0 {
			continue
		}
		d.add(counter{family: countJobs, scope: "", a: int64(j.kind), b: m.state}, m.by)
		d.add(counter{family: countTenantJobs, scope: j.tenant, a: int64(j.kind), b: m.state}, m.by)
		if j.pipeline != "" {
			d.add(counter{family: countPipelineJobs, scope: j.pipeline, a: 0, b: m.state}, m.by)
		}
	}
}

// changeJobState updates the job and dead letter counters from the job's stored state to its
// current state.
func (d counterDeltas) changeJobState(j *job) {
	d.moveJob(j, int64(j.storedState), int64(j.state))
	if j.storedState == dead {
		d.addDead(j, int64(j.storedReason), -1)
	}
	if j.state == dead {
		d.addDead(j, int64(j.reason), 1)
	}
}

func (d counterDeltas) addDead(j *job, reason int64, by int64) {
	d.add(counter{family: countDead, scope: "", a: reason, b: 0}, by)
	d.add(counter{family: countTenantDead, scope: j.tenant, a: reason, b: 0}, by)
}

func (d counterDeltas) addPipeline(p *pipeline, state, by int64) {
	if state != 0 {
		d.add(counter{family: countPipelines, scope: "", a: state, b: 0}, by)
		d.add(counter{family: countTenantPipelines, scope: p.tenant, a: state, b: 0}, by)
	}
}

const (
	addCounter = `INSERT INTO counters (what, scope, a, b, n) VALUES (?, ?, ?, ?, ?)
		ON CONFLICT DO UPDATE SET n = n + excluded.n`
	dropCounter = `DELETE FROM counters WHERE what = ? AND scope = ? AND a = ? AND b = ? AND n = 0`
	addSeries   = `INSERT INTO series (step, at, submitted, verified, dead, cancelled, mismatches, dispatched, stripped, rejected, events)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET
		submitted = submitted + excluded.submitted, verified = verified + excluded.verified, dead = dead + excluded.dead,
		cancelled = cancelled + excluded.cancelled, mismatches = mismatches + excluded.mismatches,
		dispatched = dispatched + excluded.dispatched, stripped = stripped + excluded.stripped,
		rejected = rejected + excluded.rejected, events = events + excluded.events`
	trimSeries = `DELETE FROM series WHERE step = ? AND at < ?`
)

func (d counterDeltas) write(ctx context.Context, w *conn) error {
	for c, n := range d {
		if n == 0 {
			continue
		}
		if err := w.run(ctx, addCounter, c.family, c.scope, c.a, c.b, n); err != nil {
			return err
		}
		if n < 0 {
			if err := w.run(ctx, dropCounter, c.family, c.scope, c.a, c.b); err != nil {
				return err
			}
		}
	}
	return nil
}

// These are the resolutions of the time series, in seconds.
const (
	stepSecond = 1
	stepMinute = 60
	stepHour   = 3600
)

// seriesDeltas holds what a batch adds to the throughput series, by Unix second.
type seriesDeltas map[int64]*Point

// at returns the point for the second that contains t, and adds it if necessary.
func (d seriesDeltas) at(t time.Time) *Point {
	second := t.Unix()
	p := d[second]
	if p == nil {
		p = new(Point)
		d[second] = p
	}
	return p
}

// write adds the points to the series of each resolution, and deletes the rows that have expired.
func (d seriesDeltas) write(ctx context.Context, w *conn, o *Options) error {
	steps := map[[2]int64]*Point{}
	newest := int64(0)
	for second, p := range d {
		newest = max(newest, second)
		for _, step := range []int64{stepSecond, stepMinute, stepHour} {
			k := [2]int64{step, second - mod(second, step)}
			if steps[k] == nil {
				steps[k] = new(Point)
			}
			steps[k].add(p)
		}
	}
	for k, p := range steps {
		err := w.run(ctx, addSeries, k[0], k[1], p.Submitted, p.Verified, p.DeadLettered, p.Cancelled, p.Mismatches,
			p.Dispatched, p.Stripped, p.Rejected, p.Events)
		if err != nil {
			return err
		}
	}
	for _, keep := range []struct{ step, seconds int64 }{
		{step: stepSecond, seconds: int64(o.PerSecond.Seconds())},
		{step: stepMinute, seconds: int64(o.PerMinute.Seconds())},
		{step: stepHour, seconds: int64(o.PerHour.Seconds())},
	} {
		if err := w.run(ctx, trimSeries, keep.step, newest-keep.seconds); err != nil {
			return err
		}
	}
	return nil
}

// mod returns n%by, adjusted to be non-negative.
func mod(n, by int64) int64 { return (n%by + by) % by }

func (p *Point) add(q *Point) {
	p.Submitted += q.Submitted
	p.Verified += q.Verified
	p.DeadLettered += q.DeadLettered
	p.Cancelled += q.Cancelled
	p.Mismatches += q.Mismatches
	p.Dispatched += q.Dispatched
	p.Stripped += q.Stripped
	p.Rejected += q.Rejected
	p.Events += q.Events
}
