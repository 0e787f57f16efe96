package agent

import "time"

const (
	// initialPrefetch is the number of tasks per runner that a worker holds until it has measured one.
	initialPrefetch = 2
	// dispatchAllowance covers the orchestrator's delay between a result and the next task, beyond
	// the shortest turnaround. It includes a sync of the log, and lets both sides batch messages.
	dispatchAllowance = 50 * time.Millisecond
	// maxFirstTurnaround limits the turnaround until a result has been acknowledged. The only sample before
	// that is the handshake, which may have waited for an outage of the log.
	maxFirstTurnaround = 500 * time.Millisecond
	// maxSpareBytes limits the inputs and outputs of the tasks that are held but not running.
	maxSpareBytes = 64 * mebibyte
	// minTimedOutput is the smallest output whose upload is timed. The delay of a smaller one says
	// more about the orchestrator than about the link.
	minTimedOutput = 1 << 10
)

// workload describes the recent tasks of a worker and its link to the orchestrator.
type workload struct {
	runners    int
	turnaround time.Duration // the shortest time from a message to an answer that needed a sync of the log
	// The mean times that one task occupies a runner, the downlink and the uplink. run is 0 if unknown.
	run, download, upload time.Duration
	bytes                 int64 // the mean size of a task's input and output together
}

// credits returns the number of tasks to hold: one for each runner, and as many as the worker
// finishes while the orchestrator replaces a task. The slowest of the runners, the downlink and the
// uplink sets that pace, so a slow link does not collect tasks that it cannot carry.
func (w workload) credits() int {
	if w.run == 0 {
		return w.runners * initialPrefetch
	}
	pace := max(w.run/time.Duration(w.runners), w.download, w.upload, time.Microsecond)
	// The turnaround counts twice, because it is a minimum and the usual one is longer.
	replace := 2*w.turnaround + dispatchAllowance + w.download + w.upload
	spare := min(int64((replace+pace-1)/pace), maxSpareBytes/max(w.bytes, 1))
	return w.runners + int(max(spare, 1))
}

// movingMean is the mean of roughly the last eight samples. The zero value has none.
type movingMean[T ~int64] struct {
	value   T
	samples T
}

func (m *movingMean[T]) add(sample T) {
	m.samples = min(m.samples+1, 8)
	m.value += (sample - m.value) / m.samples
}

// workloadMeter collects the measurements for a workload. The caller provides the locking.
type workloadMeter struct {
	run, download, upload movingMean[time.Duration]
	input, output         movingMean[int64]
	lastSettled           time.Time
}

func (m *workloadMeter) received(size int, took time.Duration) {
	m.input.add(int64(size))
	m.download.add(took)
}

func (m *workloadMeter) ran(outputSize int, took time.Duration) {
	m.output.add(int64(outputSize))
	m.run.add(max(took, 1))
}

// settled records the acknowledgement of a result. Results share the uplink, so one that was sent
// before the previous one was acknowledged is charged only the time since then.
func (m *workloadMeter) settled(outputSize int, sent, now time.Time) {
	var took time.Duration
	if outputSize >= minTimedOutput {
		took = min(now.Sub(sent), now.Sub(m.lastSettled))
	}
	m.upload.add(took)
	m.lastSettled = now
}

func (m *workloadMeter) workload(runners int, turnaround time.Duration) workload {
	return workload{
		runners: runners, turnaround: turnaround,
		run: m.run.value, download: m.download.value, upload: m.upload.value, bytes: m.input.value + m.output.value,
	}
}
