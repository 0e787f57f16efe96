package readmodel

import (
	"context"
	"errors"
	"slices"
	"strings"
)

const (
	findJobs   = `SELECT id FROM jobs INDEXED BY jobs_id WHERE id >= ?1 AND id < ?2 ORDER BY id DESC`
	findPacked = `SELECT k.value, s.first, s.data FROM shelf_marks k CROSS JOIN shelf s ON s.first = k.first
		WHERE k.list = ?1 AND k.value >= ?2 AND k.value < ?3 ORDER BY k.value DESC`
	findPipelines = `SELECT p.seq, p.id, p.tenant FROM pipelines p INDEXED BY pipelines_id WHERE p.id >= ?1 AND p.id < ?2 ORDER BY p.id DESC`
	moduleByHash  = `SELECT seq, original, position, at, admitted, fact FROM modules WHERE original = ?`

	maxExamined = 5000 // maximum number of rows examined by one prefix search
)

// prefixEnd returns a string that sorts after every ID with the given prefix. IDs consist of
// letters and digits.
func prefixEnd(prefix string) string { return prefix + "\x7f" }

// FindJobs returns up to limit jobs whose IDs start with prefix and for which pass returns true.
// They are in descending order of ID, which is newest first for time-based IDs.
func (m *Model) FindJobs(ctx context.Context, prefix string, limit int, pass func(*JobRow) bool) (rows []JobRow, err error) {
	err = m.read(ctx, func(c *conn) error {
		rows = nil
		for _, find := range []func(context.Context, *search) error{c.findJobs, c.findPacked} {
			s := &search{prefix: prefix, limit: limit, pass: pass}
			if err := find(ctx, s); err != nil && !errors.Is(err, errStopWalk) {
				return err
			}
			rows = append(rows, s.found...)
		}
		return nil
	})
	slices.SortFunc(rows, func(a, b JobRow) int { return strings.Compare(b.ID, a.ID) })
	return rows[:min(len(rows), limit)], err
}

// A search collects the jobs whose IDs start with a prefix.
type search struct {
	prefix   string
	limit    int
	pass     func(*JobRow) bool
	examined int
	found    []JobRow
}

func (s *search) examine(r row) {
	s.examined++
	if j := r.job(); s.pass(&j) {
		s.found = append(s.found, j)
	}
}

func (s *search) done() bool { return s.examined >= maxExamined || len(s.found) >= s.limit }

func (c *conn) findJobs(ctx context.Context, s *search) error {
	return c.each(ctx, findJobs, []any{s.prefix, prefixEnd(s.prefix)}, func(r row) error {
		if s.done() {
			return errStopWalk
		}
		_, err := c.one(ctx, jobByID, []any{r.text(0)}, s.examine)
		return err
	})
}

// findPacked searches the jobs that are stored in packed rows (see packed.go). The index holds only
// the first idPrefixLen bytes of their IDs, and jobs that share those bytes are not sorted by ID.
// The search therefore stops only after it has examined all jobs of one indexed prefix.
func (c *conn) findPacked(ctx context.Context, s *search) error {
	indexed := idPrefix(s.prefix)
	return c.each(ctx, findPacked, []any{markIDPrefix, []byte(indexed), []byte(prefixEnd(indexed))}, func(r row) error {
		if indexed != string(r.blob(0)) && s.done() {
			return errStopWalk
		}
		indexed = string(r.blob(0))
		jobs, err := c.decodeCached(r.int(1), r.blob(2))
		for i := range jobs {
			if j := &jobs[i]; idPrefix(j.id) == indexed && strings.HasPrefix(j.id, s.prefix) {
				s.examine(j.row())
			}
		}
		return err
	})
}

// FindPipelines is like FindJobs for pipelines, but returns only their IDs.
func (m *Model) FindPipelines(ctx context.Context, prefix string, limit int, pass func(tenant string) bool) (ids []string, err error) {
	examined := 0
	err = m.read(ctx, func(c *conn) error {
		return c.each(ctx, findPipelines, []any{prefix, prefixEnd(prefix)}, func(r row) error {
			if examined++; examined > maxExamined || len(ids) == limit {
				return errStopWalk
			}
			if pass(r.text(2)) {
				ids = append(ids, r.text(1))
			}
			return nil
		})
	})
	if err == errStopWalk {
		err = nil
	}
	return ids, err
}

// Module returns the latest validation result for a module, given the SHA-256 of its original
// bytes, or ErrNotFound.
func (m *Model) Module(ctx context.Context, original []byte) (x Module, err error) {
	err = m.read(ctx, func(c *conn) error {
		found, err := c.one(ctx, moduleByHash, []any{original}, func(r row) { x = r.module() })
		if err == nil && !found {
			err = ErrNotFound
		}
		return err
	})
	return x, err
}
