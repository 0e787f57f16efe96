package readmodel

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"
)

// A page cursor is one of these letters, which identifies the order of the list, followed by the
// sort key of the last row returned.
const (
	orderCreated    = 'b' // rows in order of creation
	orderDispatched = 'h' // jobs in order of dispatch to one worker
	orderByJob      = 'j' // attempts in the order of their jobs
	orderDead       = 'd'
	orderVerdict    = 'v'
	orderSlot       = 's' // attempts of one job by slot
	orderKey        = 'k'
	orderCaught     = 'c' // workers that returned wrong results; the others follow in orderCreated

	maxCursor = math.MaxInt64
)

// parse validates the page's cursor for the given order. It returns the exclusive upper bound of
// the page's sort keys, and the maximum number of rows.
func (p Page) parse(order byte) (before int64, limit int, err error) {
	limit = p.Limit
	if limit <= 0 {
		limit = DefaultPage
	}
	limit = min(limit, MaxPage)
	if p.After == "" {
		return math.MaxInt64, limit, nil
	}
	if p.After[0] != order {
		return 0, 0, ErrPage
	}
	before, err = strconv.ParseInt(p.After[1:], 10, 64)
	if err != nil || before <= 0 || strconv.FormatInt(before, 10) != p.After[1:] {
		return 0, 0, ErrPage
	}
	return before, limit, nil
}

func cursorOf(order byte, n int64) string { return string(order) + strconv.FormatInt(n, 10) }

// A source is a scan of one index from the newest row down. Its SQL text, one of the constants
// named walk..., selects at most ?3 sort keys in the range [?2, ?1).
type source struct {
	text   string
	args   []any       // parameters from ?4 on
	packed *packedWalk // if non-nil, used instead of text
}

// numbers appends to seqs the highest sort keys of the source that are in [from, before), at most
// limit of them.
func (s *source) numbers(ctx context.Context, c *conn, before, from int64, limit int, seqs []int64) ([]int64, error) {
	if s.packed == nil {
		err := c.each(ctx, s.text, append([]any{before, from, limit}, s.args...), func(r row) error {
			seqs = append(seqs, r.int(0))
			return nil
		})
		return seqs, err
	}
	found, err := c.walkPacked(ctx, s.packed, from, limit)
	for _, x := range found[:min(limit, len(found))] {
		seqs = append(seqs, x.n)
		if c.listed == nil {
			c.listed = make(map[int64]*packedJob)
		}
		c.listed[x.n] = x.job
	}
	return seqs, err
}

// newest merges the sources and returns the sort keys of one page, in descending order, and the
// cursor of the next page.
func newest(ctx context.Context, c *conn, order byte, before, from int64, limit int, sources []source) (seqs []int64, next string, err error) {
	for _, s := range sources {
		if seqs, err = s.numbers(ctx, c, before, from, limit+1, seqs); err != nil {
			return nil, "", err
		}
		if len(sources) > 1 && len(seqs) > limit {
			slices.SortFunc(seqs, func(a, b int64) int { return int(min(max(b-a, -1), 1)) })
			seqs = seqs[:limit+1]
			from = seqs[limit] + 1 // Only newer rows can still make it into the page.
		}
	}
	slices.SortFunc(seqs, func(a, b int64) int { return int(min(max(b-a, -1), 1)) })
	if len(seqs) > limit {
		seqs = seqs[:limit]
		next = cursorOf(order, seqs[limit-1])
	}
	return seqs, next, nil
}

// fetch runs the query text once for each key in seqs and returns the scanned rows.
func fetch[T any](ctx context.Context, c *conn, text string, seqs []int64, scan func(row) T) ([]T, error) {
	rows := make([]T, 0, len(seqs))
	for _, seq := range seqs {
		if _, err := c.one(ctx, text, []any{seq}, func(r row) { rows = append(rows, scan(r)) }); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// mask returns a bit mask of the values, ignoring any outside [0, 63). An empty list matches
// everything, so it yields all bits.
func mask[T ~int32 | ~uint8](values []T) int64 {
	if len(values) == 0 {
		return -1
	}
	m := int64(0)
	for _, v := range values {
		if v >= 0 && v < 63 {
			m |= 1 << v
		}
	}
	return m
}

// jsonList encodes values as an argument for json_each. It returns nil, meaning no filter, for a
// nil slice.
func jsonList(values []string) any {
	if values == nil {
		return nil
	}
	list, err := json.Marshal(values) // This cannot fail for strings; invalid UTF-8 is replaced.
	if err != nil {
		return "[]"
	}
	return string(list)
}

// orNone returns b, or nil (SQL NULL) if b is empty.
func orNone(b []byte) any {
	if len(b) == 0 {
		return nil
	}
	return b
}

// timeRange converts a time range to Unix microseconds. A zero time leaves that end unbounded.
func timeRange(since, until time.Time) (from, to int64) {
	from, to = math.MinInt64, math.MaxInt64
	if !since.IsZero() {
		from = since.UnixMicro()
	}
	if !until.IsZero() {
		to = until.UnixMicro()
	}
	return from, to
}

func checkFilter(lengths ...int) error {
	for _, n := range lengths {
		if n > MaxFilter {
			return fmt.Errorf("%w: a filter has %d values, but the limit is %d", ErrQuery, n, MaxFilter)
		}
	}
	return nil
}

// timeOf converts a column in Unix microseconds to a time. It returns the zero time for 0.
func timeOf(us int64) time.Time {
	if us == 0 {
		return time.Time{}
	}
	return time.UnixMicro(us).UTC()
}

func distinct[T comparable](values []T) []T {
	out := make([]T, 0, len(values))
	for _, v := range values {
		if !slices.Contains(out, v) {
			out = append(out, v)
		}
	}
	return out
}

// FilterPage returns a page of the rows from list for which keep returns true. It reads until the
// page is full or the list ends, so only the last page can be empty.
func FilterPage[R any](ctx context.Context, p Page, list func(context.Context, Page) ([]R, string, error), keep func(R) bool) (kept []R, next string, err error) {
	for {
		rows, next, err := list(ctx, p)
		if err != nil {
			return nil, "", err
		}
		p.After, p.Limit = next, len(rows)
		for _, r := range rows {
			if keep(r) {
				kept = append(kept, r)
				p.Limit--
			}
		}
		if next == "" || p.Limit == 0 {
			return kept, next, nil
		}
	}
}
