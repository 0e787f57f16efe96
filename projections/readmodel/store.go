package readmodel

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
)

// cachedWorkers is the size parameter of the worker cache, which holds up to about twice as many.
const cachedWorkers = 16_384

// cachedJobs is the size parameter of the job cache, which holds up to about twice as many. Queued
// jobs that were evicted are read back when they are dispatched.
const cachedJobs = 4096

// A store is one SQLite database, with one connection for writing and several for reading.
//
// The file uses WAL mode with synchronous=NORMAL, so only WAL checkpoints sync, every few
// megabytes. A power loss may undo recent transactions, but it undoes the rows and the position
// together, and the records are applied again from the log. synchronous=OFF would save those syncs
// too, but a power loss could then corrupt the database undetectably.
type store struct {
	path string // empty for an in-memory database
	opts Options
	log  projections.StreamReader

	goal events.Position // position at which the database is complete; written with Model.mu held

	w          *conn         // connection for writing
	checkpoint checkpoint    // owned by the writer
	reached    atomic.Uint64 // copy of checkpoint.position that any goroutine may read
	unusable   atomic.Bool   // set if the store was closed as corrupt and no replacement could be created yet
	folded     *batch        // records folded but not yet written, or nil
	// These are the writer's caches. They are reset whenever a transaction fails.
	jobs           cache[string, *job]
	pipelines      cache[string, *pipeline]
	workers        cache[string, *worker]
	closedJobs     int64 // number of closed jobs; negative if unknown
	endedPipelines int64 // number of ended pipelines; negative if unknown
	workerCount    int64 // number of workers; negative if unknown

	readers  chan *conn // idle connections; an in-memory database has only w, which readers share
	readOnly []*conn    // all read-only connections
}

var (
	errOtherVersion = errors.New("the database has a different schema version")
	errOtherLog     = errors.New("the database was built from a different event log")
)

func dsn(path string, reader bool) string {
	if path == "" {
		return ":memory:?_pragma=temp_store(MEMORY)&_pragma=cache_size(-8192)"
	}
	q := "_pragma=journal_mode(WAL)&_pragma=synchronous(NORMAL)&_pragma=busy_timeout(5000)&_pragma=temp_store(MEMORY)" +
		"&_pragma=wal_autocheckpoint(500)&_pragma=journal_size_limit(67108864)&_pragma=cell_size_check(1)"
	if reader {
		q += "&_pragma=query_only(1)&_pragma=cache_size(-4096)"
	} else {
		q += "&_pragma=cache_size(-8192)"           // The size is in KiB. The driver's allocator uses twice as much.
		q = "_pragma=auto_vacuum(INCREMENTAL)&" + q // It takes effect only in a new file, before the journal mode is set.
	}
	return "file:" + (&url.URL{Path: path}).EscapedPath() + "?" + q
}

// openStore opens or creates the database at path. If the database is unusable, the error satisfies
// needsRebuild.
func openStore(ctx context.Context, path string, log projections.StreamReader, o Options) (*store, error) {
	s := &store{path: path, opts: o, log: log}
	s.resetCaches()
	if err := s.open(ctx, log); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *store) open(ctx context.Context, log projections.StreamReader) (err error) {
	s.w, err = dial(dsn(s.path, false))
	if err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{
		s.initSchema, s.readCheckpoint, func(ctx context.Context) error { return s.checkpoint.check(ctx, log) },
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return s.dialReaders()
}

// initSchema creates the schema in a new file. For an existing file, it upgrades the schema if it
// can, and returns errOtherVersion if the schema still differs.
func (s *store) initSchema(ctx context.Context) error {
	var app, had int64
	for text, to := range map[string]*int64{"PRAGMA application_id": &app, "PRAGMA user_version": &had} {
		if _, err := s.w.one(ctx, text, nil, func(r row) { *to = r.int(0) }); err != nil {
			return err
		}
	}
	found, err := s.w.schemaText(ctx)
	if err != nil {
		return err
	}
	if found != "" {
		if u, ok := upgrades[had]; ok && app == application {
			if found, err = s.upgrade(ctx, u, found); err != nil {
				return err
			}
			had = version
		}
		want, err := currentSchemaText()
		if err == nil && (app != application || had != version || found != want) {
			err = fmt.Errorf("%w: found %d, want %d", errOtherVersion, had, version)
		}
		if err != nil {
			return err
		}
		return s.check(ctx)
	}
	script := fmt.Sprintf("BEGIN; %s PRAGMA application_id = %d; PRAGMA user_version = %d; COMMIT",
		schema, application, version)
	return s.script(ctx, script)
}

// schemaText returns the SQL text of the database's schema, which is empty for a new database.
func (c *conn) schemaText(ctx context.Context) (text string, err error) {
	err = c.each(ctx, "SELECT name, sql FROM sqlite_schema ORDER BY type, name", nil, func(r row) error {
		text += r.text(0) + ": " + r.text(1) + "\n"
		return nil
	})
	return text, err
}

// schemaTextOf returns the schemaText of a database created with schema. Comparing this text
// detects a schema change even if version was not increased.
func schemaTextOf(schema string) (text string, err error) {
	c, err := dial(":memory:")
	if err != nil {
		return "", err
	}
	if err = c.run(context.Background(), schema); err == nil {
		text, err = c.schemaText(context.Background())
	}
	return text, errors.Join(err, c.close())
}

var currentSchemaText = sync.OnceValues(func() (string, error) { return schemaTextOf(schema) })

// script runs several statements without keeping them prepared.
func (s *store) script(ctx context.Context, text string) error {
	err := s.w.run(ctx, text)
	if st := s.w.stmts[text]; st != nil {
		delete(s.w.stmts, text)
		err = errors.Join(err, st.close())
	}
	return err
}

// check runs SQLite's quick_check on the small tables to detect corruption. Checking all pages of a
// large database would take minutes, so corruption elsewhere is detected when the page is read.
func (s *store) check(ctx context.Context) error {
	for _, table := range []string{"place", "counters", "series", "pipelines", "workers", "modules"} {
		result := ""
		if _, err := s.w.one(ctx, "PRAGMA quick_check("+table+")", nil, func(r row) { result = r.text(0) }); err != nil {
			return err
		}
		if result != "ok" {
			return &corruptionError{table: table, problem: result}
		}
	}
	return nil
}

// A corruptionError reports corruption found in a table.
type corruptionError struct{ table, problem string }

func (d *corruptionError) Error() string { return "table " + d.table + ": " + d.problem }

func (s *store) readCheckpoint(ctx context.Context) error {
	_, err := s.w.one(ctx, "SELECT position, ordinal, stream, rev, at, id, goal FROM place", nil, func(r row) {
		s.checkpoint = checkpoint{
			position: events.Position(r.int(0)), ordinal: r.int(1), stream: r.text(2), rev: uint64(r.int(3)),
			at: events.Position(r.int(4)),
		}
		copy(s.checkpoint.id[:], r.blob(5))
		s.goal = events.Position(r.int(6))
		s.reached.Store(uint64(s.checkpoint.position))
	})
	return err
}

// check returns errOtherLog unless the log has the checkpoint's last record at the same revision
// and position.
func (p *checkpoint) check(ctx context.Context, log projections.StreamReader) error {
	if p.stream == "" {
		return nil
	}
	r, found, err := logread.Required(log, p.stream).At(ctx, p.rev)
	switch {
	case errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrDeleted):
		return fmt.Errorf("%w: %w", errOtherLog, err)
	case err != nil:
		return err
	case !found || r.Pos != p.at || r.ID != p.id:
		return errOtherLog
	}
	return nil
}

func (s *store) dialReaders() error {
	if s.path == "" {
		s.readers = make(chan *conn, 1)
		s.readers <- s.w
		return nil
	}
	s.readers = make(chan *conn, s.opts.Readers)
	for range s.opts.Readers {
		c, err := dial(dsn(s.path, true))
		if err != nil {
			return err
		}
		s.readOnly = append(s.readOnly, c)
		s.readers <- c
	}
	return nil
}

// close closes all connections. No read or write may be in progress.
func (s *store) close() error {
	var err error
	for _, c := range s.readOnly {
		err = errors.Join(err, c.close())
	}
	s.readOnly = nil
	if s.w != nil {
		err = errors.Join(err, s.w.close()) // Closing the last connection checkpoints and removes the WAL.
		s.w = nil
	}
	return err
}

// remove deletes the files of a database.
func remove(path string) error {
	var err error
	for _, suffix := range []string{"", "-wal", "-shm", "-journal"} {
		if e := os.Remove(path + suffix); e != nil && !errors.Is(e, os.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// position returns the log position up to which all records are applied.
func (s *store) position() events.Position { return events.Position(s.reached.Load()) }

// partial reports whether the database is unusable, or has not yet reached the log position at
// which it is complete.
func (s *store) partial() bool { return s.unusable.Load() || s.position() < s.goal }

func (s *store) resetCaches() {
	s.jobs = newCache[string, *job](cachedJobs)
	s.pipelines = newCache[string, *pipeline](1024)
	s.workers = newCache[string, *worker](cachedWorkers)
	s.closedJobs = -1
	s.endedPipelines = -1
	s.workerCount = -1
}

// apply folds recs into the pending batch and writes the batch and the new checkpoint in one
// transaction.
func (s *store) apply(ctx context.Context, recs []events.Record, upTo events.Position) (malformed int, err error) {
	b := s.fold(ctx, recs)
	s.folded = nil
	defer s.useWriter()()
	last, err := s.transact(b, upTo)
	if err != nil {
		s.resetCaches() // The caches hold changes that were not written.
		return 0, err
	}
	s.checkpoint = last.checkpoint
	s.reached.Store(uint64(upTo))
	return last.malformed, nil
}

// trimCaches is called when a batch has been written.
func (s *store) trimCaches(b *batch) {
	for _, j := range b.jobs {
		if j.state != open { // A job that is not open rarely changes again, and is read back if it does.
			s.jobs.drop(j.id)
		}
	}
	s.jobs.evict()
	s.pipelines.evict()
	s.workers.evict()
	s.w.packedRows = nil
}

// fold adds records to the pending batch.
func (s *store) fold(ctx context.Context, recs []events.Record) *batch {
	defer s.useWriter()()
	if s.folded == nil {
		s.folded = newBatch(s, s.checkpoint)
	}
	s.folded.fold(ctx, recs)
	return s.folded
}

// useWriter acquires the write connection, which an in-memory database shares with its readers. The
// caller must call done.
func (s *store) useWriter() (done func()) {
	if s.path == "" {
		<-s.readers
	}
	return func() {
		s.w.packedRows = nil
		if s.path == "" {
			s.readers <- s.w
		}
	}
}

// transact writes a batch, the batches of its deferred records and the checkpoint atomically, and returns the last
// batch. Statements are not interrupted; a batch checks its context between them.
func (s *store) transact(b *batch, upTo events.Position) (last *batch, err error) {
	if b.err != nil {
		return nil, b.err
	}
	ctx := context.Background()
	if err := s.w.run(ctx, "BEGIN IMMEDIATE"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.rollback())
		}
	}()
	for {
		if err := b.write(ctx); err != nil {
			return nil, err
		}
		s.trimCaches(b)
		if len(b.deferred) == 0 {
			break
		}
		next := newBatch(s, b.checkpoint)
		next.malformed = b.malformed
		next.fold(ctx, b.deferred)
		if next.err != nil {
			return nil, next.err
		}
		b = next
	}
	b.checkpoint.position = upTo
	if err := b.writeCheckpoint(ctx, b.checkpoint); err != nil {
		return nil, err
	}
	return b, s.w.run(ctx, "COMMIT")
}

// rollback rolls back a failed transaction. Some failures have already ended the transaction, so it
// ignores errors other than corruption.
func (s *store) rollback() error {
	err := s.w.run(context.Background(), "ROLLBACK")
	if err != nil && !isCorrupt(err) {
		return nil
	}
	return err
}
