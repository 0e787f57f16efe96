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

	maxExamined = 5000 // rows looked at for one beginning
)

// behind is greater than every id that begins so: ids are letters and digits.
func prefixEnd(prefix string) string { return prefix + "\x7f" }

// FindJobs returns up to limit jobs whose ids begin with prefix and that pass, the newest first where ids tell the time.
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

// search collects jobs by the beginning of their ids.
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

// findShelved ends with a whole stem, since its jobs come in no order.
func (c *conn) findPacked(ctx context.Context, s *search) error {
	stem := idPrefix(s.prefix)
	return c.each(ctx, findPacked, []any{markIDPrefix, []byte(stem), []byte(prefixEnd(stem))}, func(r row) error {
		if stem != string(r.blob(0)) && s.done() {
			return errStopWalk
		}
		stem = string(r.blob(0))
		jobs, err := c.decodeCached(r.int(1), r.blob(2))
		for i := range jobs {
			if j := &jobs[i]; idPrefix(j.id) == stem && strings.HasPrefix(j.id, s.prefix) {
				s.examine(j.row())
			}
		}
		return err
	})
}

// FindPipelines does the same with pipelines, and returns their ids.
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

// Module returns the last verdict about a module by the SHA-256 of its original bytes, or ErrNotFound.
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
