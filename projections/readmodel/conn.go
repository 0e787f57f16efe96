package readmodel

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"
)

// A conn is a database connection with its prepared statements. Only one goroutine may use it at a
// time. It calls the driver directly, without database/sql, because the writer binds several
// hundred thousand values per second.
type conn struct {
	dc    driver.Conn
	stmts map[string]*stmt

	// These fields cache packed jobs (see packed.go) for the duration of one query.
	packedRows map[int64][]packedJob // decoded rows of the shelf table, by the column "first"
	listed     map[int64]*packedJob  // packed jobs found by the current list, by sort key
}

type stmt struct {
	exec  driver.StmtExecContext
	query driver.StmtQueryContext
	close func() error
	args  []driver.NamedValue // arguments of the current call
}

func dial(dsn string) (*conn, error) {
	dc, err := new(sqlite.Driver).Open(dsn)
	if err != nil {
		return nil, err
	}
	return &conn{dc: dc, stmts: make(map[string]*stmt)}, nil
}

// close closes the prepared statements and the connection.
func (c *conn) close() error {
	var err error
	for _, s := range c.stmts {
		err = errors.Join(err, s.close())
	}
	return errors.Join(err, c.dc.Close())
}

// prepare returns the cached prepared statement for text. The cache is unbounded, so text must be
// one of this package's fixed statements.
func (c *conn) prepare(text string) (*stmt, error) {
	if s := c.stmts[text]; s != nil {
		return s, nil
	}
	ds, err := c.dc.Prepare(text)
	if err != nil {
		return nil, fmt.Errorf("prepare %.60q: %w", text, err)
	}
	s := &stmt{close: ds.Close}
	var ok1, ok2 bool
	s.exec, ok1 = ds.(driver.StmtExecContext)
	s.query, ok2 = ds.(driver.StmtQueryContext)
	if !ok1 || !ok2 {
		return nil, errors.Join(errors.New("the SQLite driver does not support contexts"), ds.Close())
	}
	c.stmts[text] = s
	return s, nil
}

func (s *stmt) bind(args []any) []driver.NamedValue {
	s.args = s.args[:0]
	for i, a := range args {
		switch v := a.(type) {
		case string:
			if !utf8.ValidString(v) {
				a = strings.ToValidUTF8(v, "\uFFFD")
			}
		case int:
			a = int64(v)
		case uint32:
			a = int64(v)
		case int32:
			a = int64(v)
		case uint8:
			a = int64(v)
		case uint64:
			a = int64(v)
		case []byte:
			if v == nil {
				a = []byte{}
			}
		}
		s.args = append(s.args, driver.NamedValue{Ordinal: i + 1, Value: a})
	}
	return s.args
}

// run executes a statement that returns no rows. Arguments may be integers, strings, byte slices,
// booleans or nil.
func (c *conn) run(ctx context.Context, text string, args ...any) error {
	s, err := c.prepare(text)
	if err != nil {
		return err
	}
	_, err = s.exec.ExecContext(ctx, s.bind(args))
	clear(s.args)
	return err
}

// A row is one row of a query result. Its byte slices and strings may be retained.
type row []driver.Value

func (r row) int(i int) int64 {
	n, _ := r[i].(int64)
	return n
}

func (r row) u32(i int) uint32 { return uint32(r.int(i)) }

func (r row) text(i int) string {
	s, _ := r[i].(string)
	return s
}

func (r row) blob(i int) []byte {
	b, _ := r[i].([]byte)
	return b
}

// each runs a query and calls yield for each row.
func (c *conn) each(ctx context.Context, text string, args []any, yield func(row) error) error {
	s, err := c.prepare(text)
	if err != nil {
		return err
	}
	rows, err := s.query.QueryContext(ctx, s.bind(args))
	clear(s.args)
	if err != nil {
		return orCause(ctx, err)
	}
	dest := make([]driver.Value, len(rows.Columns()))
	for {
		err = rows.Next(dest)
		if err == nil {
			err = yield(dest)
		}
		if err != nil {
			break
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if closed := rows.Close(); err == nil {
		err = closed
	}
	return orCause(ctx, err)
}

// orCause returns the context's cause in place of a non-nil err if the context is done.
func orCause(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// one runs a query, calls scan for its first row, and reports whether there was a row.
func (c *conn) one(ctx context.Context, text string, args []any, scan func(row)) (found bool, err error) {
	err = c.each(ctx, text, args, func(r row) error {
		if !found {
			scan(r)
		}
		found = true
		return nil
	})
	return found, err
}

// isCorrupt reports whether err indicates that the database is corrupt.
func isCorrupt(err error) bool {
	if _, ok := errors.AsType[*corruptionError](err); ok {
		return true
	}
	var e *sqlite.Error
	if !errors.As(err, &e) {
		return false
	}
	switch e.Code() & 0xff {
	case sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_FORMAT:
		return true
	}
	return false
}
