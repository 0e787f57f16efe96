package readmodel

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	jobactor "github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
)

const (
	// MaxReuseKeys is the maximum number of keys in one call of FindVerdicts.
	MaxReuseKeys = 1024
	// maxCatchUp is the longest that FindVerdicts waits for the model.
	maxCatchUp = time.Second
)

// These statements take all their rows as one JSON value, because executing a statement costs more
// than changing a row of the table.
const (
	putReusable  = `INSERT OR REPLACE INTO reusable (hash, job) SELECT CAST(key AS INTEGER), value FROM json_each(?)`
	dropReusable = `DELETE FROM reusable WHERE (hash, job) IN (SELECT CAST(key AS INTEGER), value FROM json_each(?))`
	findReusable = `SELECT k.key, r.job, j.id FROM json_each(?) k CROSS JOIN reusable r ON r.hash = k.value LEFT JOIN jobs j ON j.seq = r.job`
)

// reuseHash shortens a key to a row ID. A collision only makes a job refuse the reuse.
func reuseHash(key jobactor.ReuseKey) int64 { return int64(binary.BigEndian.Uint64(key[:])) }

// A reusable is a row of the table of that name.
type reusable struct{ hash, job int64 }

// indexVerdicts adds the jobs that the batch verified to the index, and removes those whose verdict
// it withdrew. It must run before writeJobs marks the jobs as stored.
func (b *batch) indexVerdicts(ctx context.Context) error {
	var added []*job
	for _, j := range b.jobs {
		switch {
		case j.reuseHash == 0:
		case j.state == verified && j.verdictSeq > b.after:
			added = append(added, j)
		case j.state != verified && j.storedState == verified:
			b.unindexed = append(b.unindexed, reusable{j.reuseHash, j.seq})
		}
	}
	slices.SortFunc(added, func(x, y *job) int {
		return cmp.Or(cmp.Compare(x.reuseHash, y.reuseHash), cmp.Compare(x.verdictSeq, y.verdictSeq))
	})
	rows := make([]reusable, len(added))
	for i, j := range added {
		rows[i] = reusable{j.reuseHash, j.seq}
	}
	return b.runOnReusable(ctx, putReusable, rows)
}

// unindexVerdicts removes the withdrawn and the pruned jobs from the index.
func (b *batch) unindexVerdicts(ctx context.Context) error {
	return b.runOnReusable(ctx, dropReusable, b.unindexed)
}

func (b *batch) runOnReusable(ctx context.Context, statement string, rows []reusable) error {
	if len(rows) == 0 {
		return nil
	}
	object := append(b.scratch[:0], '{')
	for _, r := range rows {
		object = strconv.AppendInt(append(object, '"'), r.hash, 10)
		object = append(strconv.AppendInt(append(object, '"', ':'), r.job, 10), ',')
	}
	object[len(object)-1], b.scratch = '}', object
	return b.s.w.run(ctx, statement, string(object))
}

// A VerdictIndex proposes earlier verdicts for reuse. It knows the verified standard jobs of
// pipelines, until the model prunes them. It is safe for concurrent use.
type VerdictIndex struct {
	model  *Model
	runner *projections.Runner
	missed atomic.Uint64 // the last log position that the model did not reach in time
}

// NewVerdictIndex returns the index of m, which runner keeps up to date.
func NewVerdictIndex(m *Model, runner *projections.Runner) *VerdictIndex {
	return &VerdictIndex{model: m, runner: runner}
}

// FindVerdicts returns for each key the ID of the job that was verified last, or "" if there is
// none. The result is a hint, which the job itself must confirm.
//
// If catchUp is set, FindVerdicts first waits up to a second for the model to reach the end of the
// log. After a wait in vain, it does not wait again until the model has reached that position.
func (x *VerdictIndex) FindVerdicts(ctx context.Context, keys []jobactor.ReuseKey, catchUp bool) ([]string, error) {
	if len(keys) > MaxReuseKeys {
		return nil, fmt.Errorf("%w: %d keys, but the limit is %d", ErrQuery, len(keys), MaxReuseKeys)
	}
	if catchUp && x.model.Position() >= events.Position(x.missed.Load()) {
		x.catchUp(ctx)
	}
	return x.model.findVerdicts(ctx, keys)
}

func (x *VerdictIndex) catchUp(ctx context.Context) {
	brief, cancel := context.WithTimeout(ctx, maxCatchUp)
	defer cancel()
	head, err := x.model.head(brief)
	if err == nil && x.runner.WaitFor(brief, x.model.Name(), head) != nil && ctx.Err() == nil {
		x.missed.Store(uint64(head))
	}
}

func (m *Model) findVerdicts(ctx context.Context, keys []jobactor.ReuseKey) ([]string, error) {
	hashes := []byte{'['}
	for i, key := range keys {
		if i > 0 {
			hashes = append(hashes, ',')
		}
		hashes = strconv.AppendInt(hashes, reuseHash(key), 10)
	}
	ids := make([]string, len(keys))
	err := m.read(ctx, func(c *conn) error {
		var packed []packedHit
		err := c.each(ctx, findReusable, []any{string(append(hashes, ']'))}, func(r row) error {
			id := &ids[r.int(0)]
			if *id = r.text(2); *id == "" {
				packed = append(packed, packedHit{r.int(1), id})
			}
			return nil
		})
		if err != nil {
			return err
		}
		return c.readPackedIDs(ctx, packed)
	})
	return ids, err
}

// A packedHit is a packed job whose ID is to be stored in *id.
type packedHit struct {
	seq int64
	id  *string
}

// readPackedIDs sets the IDs of hits. It decodes each packed row once.
func (c *conn) readPackedIDs(ctx context.Context, hits []packedHit) error {
	slices.SortFunc(hits, func(x, y packedHit) int { return cmp.Compare(x.seq, y.seq) })
	var jobs []packedJob
	for _, hit := range hits {
		if len(jobs) == 0 || jobs[len(jobs)-1].seq < hit.seq {
			var data []byte
			_, err := c.one(ctx, packedRowOfSeq, []any{hit.seq}, func(r row) { data = r.blob(1) })
			if err == nil {
				jobs, err = decodePackedRow(data)
			}
			if err != nil {
				return err
			}
		}
		if i, ok := slices.BinarySearchFunc(jobs, hit.seq, func(j packedJob, seq int64) int { return cmp.Compare(j.seq, seq) }); ok {
			*hit.id = strings.Clone(jobs[i].id) // The original shares its memory with the whole row.
		}
	}
	return nil
}
