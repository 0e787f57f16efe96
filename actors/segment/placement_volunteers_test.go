package segment_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file adds volunteers to the simulated fleet. They leave with saves of their tasks, and usually return. Each chunk
// takes 72 hours, and has a state of 512 MiB that cannot be compressed. About fleetSize workers are present at a time.

const (
	minuteUs = 60e6
	hourUs   = 60 * minuteUs

	meanStayUs    = 3 * hourUs
	meanAbsenceUs = 5 * hourUs
	meanLifeUs    = 30 * 24 * hourUs

	largeChunkFuel  = 72 * 3600 * fuelPerS
	largeStateBytes = 512 * mebibyte
	uploadUs        = 8 * largeStateBytes / 5 // at 5 Mbit/s
	downloadUs      = uploadUs / 4

	// These are the rules of the packages saves and assignment.
	saveIntervalUs = 256e6
	absenceFactor  = 30
	maxAbsenceUs   = 24 * hourUs
)

// progress is the state of a volunteer's task. It begins with a download, and ends with an upload.
type progress struct {
	heldSinceUs, absentUs int64
	startedUs             int64 // 0 unless it is running
	doneUs                float64
}

// costs are sums over the honest workers.
type costs struct {
	spentUs, countedUs float64 // the time for all tasks, and the least time for those whose results count
	votes, segments    int
	uploads            float64 // in states
}

func (c costs) lostPercent() float64 { return 100 * (1 - c.countedUs/c.spentUs) }

func newLargeChain() segment.Chain {
	c := newChain()
	c.Spec.FuelLimit = largeChunkFuel
	c.Spec.SegmentFuel = 120 * fuelPerS
	c.Spec.MaxStateBytes = largeSize
	return c
}

func isLast(c segment.Chain) bool { return c.Trailer().Used+c.Trailer().Length() >= largeChunkFuel }

func extendLarge(c segment.Chain, s *eventv1.Segment) segment.Chain {
	t := c.Trailer()
	if t.MaxBytes < largeStateBytes {
		s.End = segment.TooLarge
		s.StateBytes = largeStateBytes
	} else {
		s.End = segment.State
		s.Output = &eventv1.BlobRef{Size: largeStateBytes}
		s.Used = t.Used + t.Length()
	}
	return c.Apply(&eventv1.SegmentsRecorded{Segments: []*eventv1.Segment{s}})
}

// phases returns the times that a worker needs for a task. An upload is shared only if it is over, which overstates it.
func (t *task) phases() (download, compute, upload float64) {
	c := t.job.chain
	in := c.Trailer()
	if c.States() > 0 {
		download = downloadUs
	}
	if in.MaxBytes >= largeStateBytes && !isLast(c) && len(t.job.results) == t.job.colluded {
		upload = uploadUs
	}
	return download, 1000 * float64(min(in.Length(), largeChunkFuel-in.Used)) / float64(t.worker.FuelPerMs), upload
}

// start returns the remaining time of a task that runs factor times as long as it must.
func (f *fleet) start(t *task, factor float64) float64 {
	download, compute, upload := t.phases()
	t.startedUs = max(f.nowUs, 1)
	return max(factor*(download+compute+upload)-t.doneUs, 0)
}

// interrupt stops a task, which loses the work since its last save. A download starts again.
func (f *fleet) interrupt(t *task) {
	if t.startedUs == 0 {
		return
	}
	t.runs++
	download, compute, _ := t.phases()
	from, to := t.doneUs, t.doneUs+float64(f.nowUs-t.startedUs)
	t.startedUs = 0
	if !t.worker.colludes {
		f.spentUs += max(min(to, download+compute)-max(from, download), 0)
		f.uploads += max(to-max(from, download+compute), 0) / uploadUs
	}
	t.doneUs = 0
	if saves := int64(min(to-download, compute) / saveIntervalUs); saves > 0 {
		t.doneUs = download + float64(saves)*saveIntervalUs
	}
}

func (f *fleet) countResult(t *task) {
	if !f.volunteers {
		return
	}
	_, compute, _ := t.phases()
	if !t.worker.colludes {
		f.countedUs += compute
	}
	f.votes++
	if len(t.job.results) == 1 {
		f.segments++
	}
}

func (f *fleet) addAbsentVolunteers() {
	for range int(0.9 * fleetSize * meanAbsenceUs / meanStayUs) {
		f.after(f.rng.ExpFloat64()*meanAbsenceUs, func() { f.connect(f.name(), false) })
	}
}

func (f *fleet) stayForAWhile(w *machine) {
	f.after(f.rng.ExpFloat64()*meanStayUs, func() { f.leave(w) })
}

func (f *fleet) leave(w *machine) {
	f.matcher.Gone(w.Key)
	w.absent = true
	leftUs := f.nowUs
	for _, t := range slices.Clone(w.tasks) {
		f.interrupt(t)
		if t.doneUs == 0 {
			f.lose(t)
			continue
		}
		f.matcher.SuspendSlot(dispatch.Slot{Job: t.job.Job, Number: t.slot}, 0, int64(t.doneUs))
		runs := t.runs
		heldUs := leftUs - t.heldSinceUs - t.absentUs
		f.after(min(maxAbsenceUs, float64(absenceFactor*heldUs-t.absentUs)), func() {
			if t.worker == w && t.runs == runs {
				f.lose(t)
			}
		})
	}
	f.after(f.rng.ExpFloat64()*meanAbsenceUs, func() {
		if f.rng.Float64() < (meanStayUs+meanAbsenceUs)/meanLifeUs {
			f.connect(f.name(), false) // Another volunteer joins, and this one never returns.
		} else {
			f.comeBack(w, f.nowUs-leftUs)
		}
	})
}

func (f *fleet) comeBack(w *machine, absentUs int64) {
	w.absent = false
	f.matcher.Ready(w.Worker)
	for _, t := range w.tasks {
		t.runs++
		t.absentUs += absentUs
		f.matcher.ResumeSlot(dispatch.Slot{Job: t.job.Job, Number: t.slot})
	}
	if len(w.tasks) > 0 {
		f.run(w.tasks[0], 1, f.answer)
	}
	f.stayForAWhile(w)
}

// A chunk that runs alone has no others from which the matcher could learn the length of its segments. So few chunks
// say little about the wrong ones.
func TestSingleLargeChunkOnVolunteers(t *testing.T) {
	soaktest.Only(t)
	soaktest.SkipRace(t)
	t.Parallel()
	f := scenario{chunks: 200, open: 1, alike: true, volunteers: true, attack: hoard}.play(*fleetSeed)
	t.Logf("%.1f%% lost, %d of %d wrong", f.lostPercent(), f.wrong, f.chunks)
	if f.lostPercent() > 15 {
		t.Error("want at most 15% lost")
	}
}

func TestLargeChunksOnVolunteers(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
	t.Parallel()
	const idleLoad = 30
	for _, open := range []int{idleLoad, fullLoad} {
		for _, a := range soaktest.Size(nil, []attack{hoard}, append([]attack{hoard}, attacks...)) {
			t.Run(fmt.Sprintf("%d open, %s", open, a), func(t *testing.T) {
				s := scenario{chunks: soaktest.Size(0, 400, 1000), open: open, alike: true, volunteers: true, attack: a}
				f := s.play(*fleetSeed)
				chunks := float64(s.chunks)
				lost := f.lostPercent()
				gibibytes := f.uploads * largeStateBytes / (1 << 30) / chunks
				wrong := 100 * float64(f.wrong) / chunks
				t.Logf("%.1f%% lost, %.1f GiB uploaded, %.1f%% wrong, %.2f votes for a segment, %.0f hours for the run",
					lost, gibibytes, wrong, float64(f.votes)/float64(f.segments), float64(f.nowUs)/hourUs)
				if lost > 15 || gibibytes > 5 || wrong > 5 {
					t.Error("want at most 15% lost, 5 GiB uploaded and 5% wrong")
				}
			})
		}
	}
}
