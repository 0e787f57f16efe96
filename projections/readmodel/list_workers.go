package readmodel

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	workerColumns = `seq, key, position, tier, state, flags, owner, party, node, claim, proven, record, chunk_bytes, rejection, detail,
		registered, seen, sessions`
	walkWorkers        = `SELECT seq FROM workers WHERE (?4 OR NOT flags & 16) AND seq < ?1 AND seq >= ?2 ORDER BY seq DESC LIMIT ?3`
	walkWorkersTier    = `SELECT seq FROM workers INDEXED BY workers_tier WHERE tier = ?5 AND state = ?6 AND (?4 OR NOT flags & 16) AND seq < ?1 AND seq >= ?2 ORDER BY seq DESC LIMIT ?3`
	walkWorkersCaught  = `SELECT seq FROM workers INDEXED BY workers_caught WHERE flags & 16 AND (?4 >> tier) & 1 AND (?5 >> state) & 1 AND seq < ?1 AND seq >= ?2 ORDER BY seq DESC LIMIT ?3`
	walkWorkersKey     = `SELECT ` + workerColumns + ` FROM workers INDEXED BY workers_key WHERE key >= ?1 AND key <= ?2 AND (?3 IS NULL OR key > ?3) ORDER BY key`
	fetchWorker        = `SELECT ` + workerColumns + ` FROM workers WHERE seq = ?`
	workerByKey        = `SELECT ` + workerColumns + ` FROM workers WHERE key = ?`
	countWorkerRows    = `SELECT a, b, n FROM counters WHERE what = ? AND scope = ''`
	walkSessions       = `SELECT seq, id, party, node, connected, ended, why FROM sessions WHERE worker = ? AND seq < ? ORDER BY seq DESC LIMIT ?`
	maxSearchedWorkers = 100_000 // maximum number of rows examined by one search
)

func (r row) worker() Worker {
	w := Worker{
		Key: r.blob(1), Position: events.Position(r.int(2)), Tier: r.u32(3), State: workerState(r.int(4)), Connected: r.int(5)&flagConnected != 0,
		Owner: r.blob(6), Group: r.text(7), Node: r.text(8), Claim: readMessage[eventv1.Profile](r.blob(9)),
		Proven: readMessage[eventv1.Proven](r.blob(10)), Record: readMessage[eventv1.Tally](r.blob(11)), ChunkBytes: uint64(r.int(12)),
		Rejection: eventv1.RejectionReason(r.int(13)), Detail: r.text(14), Registered: timeOf(r.int(15)), LastSeen: timeOf(r.int(16)),
		Sessions: uint64(r.int(17)), NameHidden: r.int(5)&flagNameHidden != 0, Truncated: r.int(5)&flagTruncated != 0,
	}
	if w.Record == nil {
		w.Record = new(eventv1.Tally)
	}
	return w
}

func workerState(i int64) WorkerState {
	if i >= 0 && i < int64(len(WorkerStates)) {
		return WorkerStates[i]
	}
	return WorkerDisconnected
}

// matches reports whether a worker with the given tier and state passes the query's filters.
func (q *WorkerQuery) matches(tier uint32, s WorkerState) bool {
	return (len(q.Tiers) == 0 || slices.Contains(q.Tiers, tier)) && (len(q.States) == 0 || slices.Contains(q.States, s))
}

// stateMask returns the query's states as a bit mask over their indexes in WorkerStates.
func (q *WorkerQuery) stateMask() int64 {
	numbers := make([]uint8, 0, len(q.States))
	for _, s := range q.States {
		if i := slices.Index(WorkerStates, s); i >= 0 {
			numbers = append(numbers, uint8(i))
		}
	}
	if len(q.States) > 0 && len(numbers) == 0 {
		return 0
	}
	return mask(numbers)
}

// tierMask returns the query's tiers as a bit mask. There are few enough tiers to fit.
func (q *WorkerQuery) tierMask() int64 {
	numbers := make([]int32, len(q.Tiers))
	for i, t := range q.Tiers {
		numbers[i] = int32(min(t, 63))
	}
	return mask(numbers)
}

// Workers returns a page of workers and the cursor of the next page, which is empty after the last
// page. The order is newest first, or by key if q.Search is set.
func (m *Model) Workers(ctx context.Context, q WorkerQuery) (rows []Worker, next string, err error) {
	if err := checkFilter(len(q.Tiers), len(q.States)); err != nil {
		return nil, "", err
	}
	if q.Search != "" {
		return m.searchWorkers(ctx, q, maxSearchedWorkers)
	}
	order := byte(orderCreated)
	if q.CaughtFirst && (q.After == "" || q.After[0] == orderCaught) {
		order = orderCaught
	}
	before, limit, err := q.parse(order)
	if err != nil {
		return nil, "", err
	}
	err = m.read(ctx, func(c *conn) error {
		var caught []int64
		if order == orderCaught {
			walks := []source{{text: walkWorkersCaught, args: []any{q.tierMask(), q.stateMask()}}}
			if caught, next, err = newest(ctx, c, orderCaught, before, 0, limit, walks); err != nil || next != "" {
				rows, err = fetch(ctx, c, fetchWorker, caught, row.worker)
				return err
			}
			if before, limit = maxCursor, limit-len(caught); limit == 0 {
				next = cursorOf(orderCreated, maxCursor)
				rows, err = fetch(ctx, c, fetchWorker, caught, row.worker)
				return err
			}
		}
		var walks []source
		if len(q.Tiers) == 0 && len(q.States) == 0 {
			walks = []source{{text: walkWorkers, args: []any{!q.CaughtFirst}}}
		} else {
			err := c.each(ctx, countWorkerRows, []any{countWorkers}, func(r row) error {
				if q.matches(r.u32(0), workerState(r.int(1))) {
					walks = append(walks, source{text: walkWorkersTier, args: []any{!q.CaughtFirst, r.int(0), r.int(1)}})
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		var seqs []int64
		if seqs, next, err = newest(ctx, c, orderCreated, before, 0, limit, walks); err == nil {
			rows, err = fetch(ctx, c, fetchWorker, append(caught, seqs...), row.worker)
		}
		return err
	})
	return rows, next, err
}

// keyRange returns the inclusive range of keys whose hex encoding starts with search.
func keyRange(search string) (low, high []byte, ok bool) {
	search = strings.ToLower(search)
	if len(search) > 64 {
		return nil, nil, false
	}
	low, err1 := hex.DecodeString(search + strings.Repeat("0", 64-len(search)))
	high, err2 := hex.DecodeString(search + strings.Repeat("f", 64-len(search)))
	return low, high, err1 == nil && err2 == nil
}

// searchWorkers lists the workers whose key has the prefix q.Search. It examines at most maxExamined
// workers, so a page may be short or empty and still have a next page.
func (m *Model) searchWorkers(ctx context.Context, q WorkerQuery, maxExamined int) (rows []Worker, next string, err error) {
	low, high, ok := keyRange(q.Search)
	if !ok {
		return nil, "", nil // No key has this prefix.
	}
	limit := min(q.Limit, MaxPage)
	if limit <= 0 {
		limit = DefaultPage
	}
	var after any
	if q.After != "" {
		key, err := hex.DecodeString(q.After[1:])
		if q.After[0] != orderKey || err != nil {
			return nil, "", ErrPage
		}
		after = key
	}
	examined := 0
	var last []byte // key of the last worker examined
	err = m.read(ctx, func(c *conn) error {
		return c.each(ctx, walkWorkersKey, []any{low, high, after}, func(r row) error {
			w := r.worker()
			if examined++; examined > maxExamined || len(rows) == limit {
				next = string(orderKey) + hex.EncodeToString(last)
				return errStopWalk
			}
			last = w.Key
			if q.matches(w.Tier, w.State) {
				rows = append(rows, w)
			}
			return nil
		})
	})
	if err == errStopWalk {
		err = nil
	}
	return rows, next, err
}

// CountWorkers returns the number of workers that match the query, grouped and sorted by tier and
// then state.
func (m *Model) CountWorkers(ctx context.Context, q WorkerQuery) (counts []WorkerCount, err error) {
	if err := checkFilter(len(q.Tiers), len(q.States)); err != nil {
		return nil, err
	}
	err = m.read(ctx, func(c *conn) error {
		if q.Search != "" {
			counts, err = q.countFound(ctx, c)
			return err
		}
		return c.each(ctx, countWorkerRows, []any{countWorkers}, func(r row) error {
			if n := (WorkerCount{r.u32(0), workerState(r.int(1)), r.int(2)}); n.N > 0 && q.matches(n.Tier, n.State) {
				counts = append(counts, n)
			}
			return nil
		})
	})
	return counts, err
}

func (q *WorkerQuery) countFound(ctx context.Context, c *conn) (counts []WorkerCount, err error) {
	low, high, ok := keyRange(q.Search)
	if !ok {
		return nil, nil
	}
	found, examined := map[WorkerCount]int64{}, 0
	err = c.each(ctx, walkWorkersKey, []any{low, high, nil}, func(r row) error {
		if examined++; examined > CountLimit {
			return errStopWalk
		}
		if k := (WorkerCount{Tier: r.u32(3), State: workerState(r.int(4))}); q.matches(k.Tier, k.State) {
			found[k]++
		}
		return nil
	})
	if err == errStopWalk {
		err = nil
	}
	for k, n := range found {
		counts = append(counts, WorkerCount{k.Tier, k.State, n})
	}
	slices.SortFunc(counts, func(a, b WorkerCount) int { return cmp.Or(cmp.Compare(a.Tier, b.Tier), cmp.Compare(a.State, b.State)) })
	return counts, err
}

// Worker returns the worker with the given public key, or ErrNotFound.
func (m *Model) Worker(ctx context.Context, key []byte) (*Worker, error) {
	var w Worker
	err := m.read(ctx, func(c *conn) error {
		found, err := c.one(ctx, workerByKey, []any{key}, func(r row) { w = r.worker() })
		if err == nil && !found {
			err = ErrNotFound
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &w, nil
}

// Sessions returns a page of a worker's sessions and the cursor of the next page.
func (m *Model) Sessions(ctx context.Context, key []byte, p Page) (rows []Session, next string, err error) {
	before, limit, err := p.parse(orderCreated)
	if err != nil {
		return nil, "", err
	}
	err = m.read(ctx, func(c *conn) error {
		var worker, last int64
		found, err := c.one(ctx, workerByKey, []any{bytes.Clone(key)}, func(r row) { worker = r.int(0) })
		if err != nil || !found {
			return err
		}
		return c.each(ctx, walkSessions, []any{worker, before, limit + 1}, func(r row) error {
			if len(rows) == limit {
				next = cursorOf(orderCreated, last)
				return nil
			}
			last = r.int(0)
			rows = append(rows, Session{
				ID: r.blob(1), Group: r.text(2), Node: r.text(3), Connected: timeOf(r.int(4)), Ended: timeOf(r.int(5)), Why: r.text(6),
			})
			return nil
		})
	})
	return rows, next, err
}
