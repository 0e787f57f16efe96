package openwork

import (
	"errors"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrPage refuses a place in a list that no list gave.
var ErrPage = errors.New("malformed place in a list")

// MaxPage bounds the rows of a part of a list.
const MaxPage = 1000

// OpenJobs lists the ids of all open jobs, the oldest first; a requeued job is as old as its round.
func (w *Work) OpenJobs() []string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.jobs.ids()
}

// Since is where the oldest open job began; 0: there is none.
func (w *Work) Since() (at events.Position) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	w.jobs.oldest(func(_ string, began uint64, _ struct{}) bool {
		at = events.Position(began)
		return false
	})
	return at
}

// OpenPipelines lists the ids of all open pipelines, the oldest first.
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

// Counts is how much of everything there is.
type Counts struct{ OpenJobs, OpenPipelines, Modules int }

// Counts tells how much of everything there is.
func (w *Work) Counts() Counts {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return Counts{OpenJobs: len(w.jobs.rows), OpenPipelines: len(w.pipelines.rows), Modules: len(w.modules.rows)}
}

// ListModules lists admitted modules, the newest first: up to limit, 1 to MaxPage, behind the place that the part before
// returned as next, empty at the start and at the end.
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
