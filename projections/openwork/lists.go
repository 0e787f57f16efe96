package openwork

import (
	"encoding/hex"
	"errors"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrPage is returned for an invalid page cursor.
var ErrPage = errors.New("malformed page cursor")

// MaxPage is the maximum number of rows in a page.
const MaxPage = 1000

// OpenJobs returns the IDs of all open jobs, oldest first. A requeued job's age counts from its
// latest round.
func (w *Work) OpenJobs() []string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.jobs.ids()
}

// Since returns the log position at which the oldest open job was opened, or 0 if no job is open.
func (w *Work) Since() events.Position {
	_, at := w.Oldest()
	return at
}

// Oldest returns the oldest open job and the log position at which it was opened. The ID is empty if no job is open.
// A job in segments may rightly take days, so its current segment stands for it.
func (w *Work) Oldest() (id string, at events.Position) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	w.jobs.oldest(func(job string, began uint64, _ struct{}) bool {
		if _, chained := w.chains.get(job); chained {
			return true
		}
		id, at = job, events.Position(began)
		return false
	})
	return id, at
}

// OpenPipelines returns the IDs of all open pipelines, oldest first.
func (w *Work) OpenPipelines() []string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.pipelines.ids()
}

// PipelinesToReopen lists the open pipelines, followed by the ended ones that still have open jobs. A process that stopped
// just after a pipeline failed or was cancelled may not have cancelled all of its jobs.
func (w *Work) PipelinesToReopen() []string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	ids, ended := w.pipelines.ids(), map[string]bool{}
	w.chunks.oldest(func(_ string, _ uint64, pipeline string) bool {
		if _, open := w.pipelines.get(pipeline); !open && !ended[pipeline] {
			ids, ended[pipeline] = append(ids, pipeline), true
		}
		return true
	})
	return ids
}

// CorrectedJobs returns the IDs of the jobs with a correction that their pipelines may not have received.
func (w *Work) CorrectedJobs() []string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.corrected.ids()
}

// Distrusted reports whether a worker is banned, or whether the votes, a ringer or the referee have
// contradicted it after the given log position.
func (w *Work) Distrusted(worker []byte, since events.Position) bool {
	id := hex.EncodeToString(worker)
	w.mu.RLock()
	defer w.mu.RUnlock()
	_, banned := w.banned.get(id)
	return banned || max(w.caught.rows[id].at, w.refuted.rows[id].at) > uint64(since)
}

// Caught lists the workers that were banned, or caught by the referee, after a log position and up to the returned one.
func (w *Work) Caught(after events.Position) (workers [][]byte, until events.Position) {
	add := func(id string, at uint64, _ struct{}) bool {
		if at <= uint64(after) {
			return false
		}
		if key, err := hex.DecodeString(id); err == nil {
			workers = append(workers, key)
		}
		return true
	}
	w.mu.RLock()
	defer w.mu.RUnlock()
	w.banned.newest(0, add)
	w.refuted.newest(0, add)
	return workers, w.at
}

// Counts holds the numbers of open jobs, open pipelines and admitted modules.
type Counts struct{ OpenJobs, OpenPipelines, Modules int }

// Counts returns the current counts. A segment does not count as a further job.
func (w *Work) Counts() Counts {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return Counts{
		OpenJobs:      len(w.jobs.rows) - len(w.segments.rows),
		OpenPipelines: len(w.pipelines.rows),
		Modules:       len(w.modules.rows),
	}
}

// ListModules returns one page of admitted modules, newest first. The limit is clamped to between 1
// and MaxPage. Pass an empty after for the first page, and the returned next for each following
// page. After the last page, next is empty.
func (w *Work) ListModules(after string, limit int) (rows []*eventv1.ModuleAdmitted, next string, err error) {
	before := uint64(0)
	if after != "" {
		if before, err = strconv.ParseUint(after, 10, 64); err != nil || before == 0 || strconv.FormatUint(before, 10) != after {
			return nil, "", ErrPage
		}
	}
	w.mu.RLock()
	defer w.mu.RUnlock()
	left, last := min(max(limit, 1), MaxPage), uint64(0)
	w.modules.newest(before, func(_ string, at uint64, m *eventv1.ModuleAdmitted) bool {
		if left == 0 {
			next = strconv.FormatUint(last, 10)
			return false
		}
		rows = append(rows, proto.CloneOf(m))
		left--
		last = at
		return true
	})
	return rows, next, nil
}

// Pools returns the names of all pools, oldest first.
func (w *Work) Pools() []string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.pools.ids()
}

// UsedWithoutPool reports whether a job that is not restricted to a pool has used the module.
func (w *Work) UsedWithoutPool(module [32]byte) bool {
	w.mu.RLock()
	defer w.mu.RUnlock()
	_, used := w.unrestricted.get(string(module[:]))
	return used
}

// UsesSegments reports whether any job in the log runs or has run in segments.
func (w *Work) UsesSegments() bool {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return len(w.firstChain.rows) > 0
}
