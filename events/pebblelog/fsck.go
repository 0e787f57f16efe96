package pebblelog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
)

// Report holds the totals that Fsck counted before it finished or found the first corruption.
type Report struct {
	Events  uint64
	Streams uint64
	Blobs   uint64
	Head    events.Position
	// Unsealed is the number of events whose metadata is not an envelope with a digest of the data.
	// Other programs wrote these events.
	Unsealed uint64
}

// Damage describes a corruption and its location. It matches events.ErrCorrupt under errors.Is.
type Damage struct {
	Stream string          // empty if unknown
	Rev    uint64          // revision in Stream, if Stream is known
	Pos    events.Position // 0 if unknown
	Blob   string          // SHA-256 in hex; set only for a corrupt blob
	What   string          // description of the corruption
	Err    error           // the underlying error, if any
}

func (d *Damage) Error() string {
	s := "event log is damaged: " + d.What
	if d.Stream != "" {
		s += fmt.Sprintf(", stream %q revision %d", d.Stream, d.Rev)
	}
	if d.Pos != 0 {
		s += fmt.Sprintf(", position %d", d.Pos)
	}
	if d.Blob != "" {
		s += ", blob " + d.Blob
	}
	if d.Err != nil {
		s += ": " + d.Err.Error()
	}
	return s
}

// Is reports whether target is events.ErrCorrupt.
func (d *Damage) Is(target error) bool { return target == events.ErrCorrupt }

// Unwrap returns the underlying error.
func (d *Damage) Unwrap() error { return d.Err }

// Fsck verifies the whole log in dir, which must not be open, without modifying it. It checks:
//
//   - the checksum of every frame and record
//   - that positions and revisions are consecutive, except where history was dropped
//   - that records and stream index entries correspond one to one
//   - the digests in envelopes
//   - that every blob matches its SHA-256
//
// Fsck stops at the first corruption and returns it as a *Damage. It returns ErrLocked, ErrFormat
// or ErrArchive if it cannot start.
func Fsck(dir string) (Report, error) {
	return fsck(dir, vfs.Default)
}

// Inspect opens the log in dir without modifying it, and calls read, which MUST NOT write to the log
// or close it.
func Inspect(dir string, read func(events.Log)) error {
	l, err := load(dir, Options{Logger: slog.New(slog.DiscardHandler)}.withDefaults(), true)
	if err != nil {
		return err
	}
	read(l)
	return errors.Join(l.closeFiles(), l.lock.Close())
}

func fsck(dir string, fs vfs.FS) (rep Report, err error) {
	opts := Options{Logger: slog.New(slog.DiscardHandler), fs: fs}.withDefaults()
	l, err := load(dir, opts, true)
	if errors.Is(err, events.ErrCorrupt) {
		return rep, &Damage{What: "the log cannot be opened", Err: err}
	}
	if err != nil {
		return rep, err
	}
	defer func() { err = errors.Join(err, l.closeFiles(), l.lock.Close()) }()
	c := &checker{log: l, rep: &rep, heads: map[string]*head{}}
	for _, pass := range []func() error{c.events, c.streams, c.blobs, c.frames, c.unknownKeys} {
		err := pass()
		if d, ok := errors.AsType[*Damage](err); ok {
			return rep, d
		}
		if err != nil {
			return rep, &Damage{What: "part of the log cannot be read", Err: err}
		}
	}
	return rep, nil
}

// A checker runs the passes of Fsck. Its log is read-only and has no other user, so it reads the
// state of the sequencer and the index without locks.
type checker struct {
	log     *Log
	rep     *Report
	heads   map[string]*head // cached heads of recently checked streams
	dropped uint64           // the number of positions that gaps cover
}

// events verifies every record and checks that its stream's index refers to it.
func (c *checker) events() error {
	var b block
	for pos, last := uint64(1), c.log.seq.durable.Load(); pos <= last; {
		page, limit, err := c.log.records.keptPage(pos, last)
		for _, e := range page {
			if e.record == nil {
				c.dropped += e.last - e.first + 1
			} else if err := c.checkRecord(e.last, e.record); err != nil {
				return err
			}
			pos = e.last + 1
		}
		if len(page) == 0 && err == nil && !b.has(pos) {
			b, err = c.log.records.block(pos, limit)
		}
		if err != nil {
			return c.unreadable("a record is missing, or its block is damaged", pos, err)
		}
		for ; len(page) == 0 && pos <= limit && b.has(pos); pos++ {
			if err := c.checkRecord(pos, b.at(pos)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *checker) checkRecord(pos uint64, encoded []byte) error {
	r, err := parseRecord(pos, encoded)
	if err != nil {
		return c.unreadable("a record is damaged", pos, err)
	}
	at := Damage{Stream: string(r.stream), Rev: r.rev, Pos: events.Position(pos)}
	if err := c.checkStreamEntry(&at); err != nil {
		return err
	}
	if err := c.checkDigest(&r, &at); err != nil {
		return err
	}
	c.rep.Events++
	c.rep.Head = events.Position(pos)
	return nil
}

// unreadable returns the Damage for a corrupt record. It finds the stream and revision by searching
// the index, because the record's own fields cannot be trusted.
func (c *checker) unreadable(problem string, pos uint64, cause error) error {
	d := &Damage{What: problem, Pos: events.Position(pos), Err: cause}
	err := eachKey(c.log.index.db, streamPrefix, streamsEnd, func(k, v []byte) error {
		e, _ := parseStreamEntry(k, v) // An error is ignored here, because the corrupt record is the damage to report.
		if i := slices.Index(e.positions, pos); i >= 0 {
			d.Stream = string(e.stream)
			d.Rev = e.rev + uint64(i)
			return errStopIteration
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStopIteration) {
		d.Err = errors.Join(cause, err)
	}
	return d
}

// checkStreamEntry checks that the index of the record's stream maps its revision to its position.
func (c *checker) checkStreamEntry(at *Damage) error {
	const maxHeads = 1 << 14
	if len(c.heads) >= maxHeads {
		clear(c.heads)
	}
	h := c.heads[at.Stream]
	if h == nil {
		h = new(head)
		*h, at.Err = c.log.seq.durableHead(at.Stream)
		c.heads[at.Stream] = h
	}
	var found []uint64
	if at.Err == nil && at.Rev < h.next {
		found, at.Err = c.log.index.positions(h, at.Rev, at.Rev+1)
	}
	switch {
	case len(found) == 0:
		at.What = "a record has no entry in its stream's index"
	case found[0] != uint64(at.Pos):
		at.What = "the stream's index entry refers to another record"
	default:
		return nil
	}
	return at
}

// checkDigest compares the record's data with the digest in its envelope.
func (c *checker) checkDigest(r *rawRecord, at *Damage) error {
	env, err := events.DecodeEnvelope(events.Record{Draft: events.Draft{Meta: r.meta}})
	if err != nil || len(env.GetDigest()) != events.DigestSize {
		c.rep.Unsealed++
		return nil
	}
	if digest := events.Digest(r.data); string(env.GetDigest()) != string(digest[:]) {
		at.What = "the data does not match the digest in its envelope"
		return at
	}
	return nil
}

// streams checks that the index entries of every stream have consecutive revisions and increasing
// positions. checker.events has already found an entry for each record, so comparing the numbers of
// entries and records detects any entry without a record.
func (c *checker) streams() error {
	var entries, next, last, hidden uint64
	var name string
	end := func() error {
		if hidden > next && hidden != tombstoned {
			return &Damage{What: "a stream has more hidden revisions than events", Stream: name, Rev: hidden}
		}
		return nil
	}
	// Records after this position are not in Pebble yet; load verified them when it replayed them.
	indexed := c.log.index.state.last
	err := eachKey(c.log.index.db, streamPrefix, streamsEnd, func(k, v []byte) error {
		e, err := parseStreamEntry(k, v)
		if err != nil {
			return &Damage{What: "a stream's index entry is damaged", Stream: string(e.stream), Rev: e.rev, Err: err}
		}
		if string(e.stream) != name {
			if err := end(); err != nil {
				return err
			}
			name = string(e.stream)
			next = 0
			if c.log.index.drops > 0 && e.hidden >= e.rev { // A drop has cut the earlier revisions.
				next = e.rev
			}
			last = 0
			hidden = 0
			c.rep.Streams++
		}
		damage := func(problem string, pos uint64) error {
			return &Damage{What: problem, Stream: name, Rev: next, Pos: events.Position(pos)}
		}
		if e.rev != next {
			return damage("a revision is missing", cmp.Or(e.positions...))
		}
		hidden = max(hidden, e.hidden)
		for _, pos := range e.positions {
			if pos <= last {
				return damage("revisions and positions are not in the same order", pos)
			}
			if pos > indexed {
				return damage("a stream refers to a record that does not exist", pos)
			}
			next++
			last = pos
			entries++
		}
		return nil
	})
	if err := cmp.Or(err, end()); err != nil {
		return err
	}
	if entries != indexed-c.dropped {
		return &Damage{What: fmt.Sprintf("streams refer to %d records, but the log has %d", entries, indexed-c.dropped)}
	}
	for _, h := range c.log.seq.active.heads.byKey {
		if h.base() == 0 {
			c.rep.Streams++
		}
	}
	return nil
}

// blobs checks that the content of every blob matches its SHA-256.
func (c *checker) blobs() error {
	return c.log.seq.eachBlob(func(b *blob) error {
		if _, err := c.log.segments.readBlob(b); err != nil {
			return &Damage{What: "a blob does not match its SHA-256", Blob: fmt.Sprintf("%x", b.sum), Err: err}
		}
		c.rep.Blobs++
		return nil
	})
}

// frames verifies all frames, including those that no index key refers to. They are needed to
// rebuild the index.
func (c *checker) frames() (err error) {
	s := c.log.segments
	end := c.log.seq.durableTip()
	for _, n := range slices.Backward(s.numbers(end.end.segment + 1)) {
		to := end
		if n < end.end.segment {
			to, err = s.tipAfter(n)
		}
		if err == nil {
			err = s.scan(firstGroup(n), to.end, frame.checkIntact)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unknownKeys checks that the index has no keys outside the documented format.
func (c *checker) unknownKeys() error {
	for _, gap := range [][2]string{
		{"", blobPrefix},
		{blobsEnd, eventPrefix},
		{eventsEnd, basePrefix},
		{baseEnd, keptPrefix},
		{keptEnd, blockPrefix},
		{blocksEnd, retiredPrefix},
		{retiredEnd, streamPrefix},
		{streamsEnd, unpurgedPrefix},
		{unpurgedEnd, keysEnd},
	} {
		err := eachKey(c.log.index.db, gap[0], gap[1], func(k, _ []byte) error {
			if slices.ContainsFunc([][]byte{keyFormat, keyIndexed, keyArchived, keyPending, keyRebuilt}, func(known []byte) bool { return bytes.Equal(k, known) }) {
				return nil
			}
			return &Damage{What: fmt.Sprintf("the index has the unknown key %q", k)}
		})
		if err != nil {
			return err
		}
	}
	return nil
}
