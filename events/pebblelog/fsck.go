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

// Report is what Fsck has counted, up to the first damage.
type Report struct {
	Events  uint64
	Streams uint64
	Blobs   uint64
	Head    events.Position
	// Unsealed are events whose metadata is no envelope with a digest of the data: others than this system wrote them.
	Unsealed uint64
}

// Damage names what is wrong, and where. It is an events.ErrCorrupt.
type Damage struct {
	Stream string          // empty if not known
	Rev    uint64          // in the stream, if that is known
	Pos    events.Position // 0 if not known
	Blob   string          // in hex; for damaged blobs only
	What   string
	Err    error // what the engine says, if it found the damage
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

// Is makes damage an ErrCorrupt.
func (d *Damage) Is(target error) bool { return target == events.ErrCorrupt }

// Unwrap returns what the engine says.
func (d *Damage) Unwrap() error { return d.Err }

// Fsck reads a whole log that is not open and holds it against its format: the checksum of every frame and record, dense
// positions, dense revisions, streams and records naming each other one to one, digests in envelopes, blobs and their
// names. It changes nothing. The first damage is a *Damage; it fails with ErrLocked or ErrFormat before that.
func Fsck(dir string) (Report, error) {
	return fsck(dir, vfs.Default)
}

func fsck(dir string, fs vfs.FS) (rep Report, err error) {
	opts := Options{Logger: slog.New(slog.DiscardHandler), fs: fs}.withDefaults()
	l, err := load(dir, opts, true)
	if errors.Is(err, events.ErrCorrupt) {
		return rep, &Damage{What: "it cannot be opened", Err: err}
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
			return rep, &Damage{What: "a part of it cannot be read", Err: err}
		}
	}
	return rep, nil
}

type checker struct {
	log   *Log
	rep   *Report
	heads map[string]*head // of the streams met last
}

// events checks every record, and that its stream names it.
func (c *checker) events() (err error) {
	var b block
	for pos, last := uint64(1), c.log.durable.Load(); pos <= last; pos++ {
		if !b.has(pos) {
			if b, err = c.log.block(pos, last); err != nil {
				return c.unreadable("a record is missing, or its block is damaged", pos, err)
			}
		}
		r, err := parseRecord(pos, b.at(pos))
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
	}
	return nil
}

// unreadable names the stream of a damaged record by the entry that points to it, for what the record says of itself
// cannot be believed.
func (c *checker) unreadable(problem string, pos uint64, cause error) error {
	d := &Damage{What: problem, Pos: events.Position(pos), Err: cause}
	err := eachKey(c.log.db, streamPrefix, streamsEnd, func(k, v []byte) error {
		e, _ := parseStreamEntry(k, v) // the record's damage is told first
		if i := slices.Index(e.positions, pos); i >= 0 {
			d.Stream, d.Rev = string(e.stream), e.rev+uint64(i)
			return errStopIteration
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStopIteration) {
		d.Err = errors.Join(cause, err)
	}
	return d
}

// named checks that a record's stream has an entry for it.
func (c *checker) checkStreamEntry(at *Damage) error {
	const maxHeads = 1 << 14
	if len(c.heads) >= maxHeads {
		clear(c.heads)
	}
	h := c.heads[at.Stream]
	if h == nil {
		h = new(head)
		*h, at.Err = c.log.durableHead(at.Stream)
		c.heads[at.Stream] = h
	}
	var found []uint64
	if at.Err == nil && at.Rev < h.next {
		found, at.Err = c.log.positions(h, at.Rev, at.Rev+1)
	}
	switch {
	case len(found) == 0:
		at.What = "a record has no entry in its stream"
	case found[0] != uint64(at.Pos):
		at.What = "the entry in the stream names another record"
	default:
		return nil
	}
	return at
}

// sealed checks the digest of the data in the envelope.
func (c *checker) checkDigest(r *rawRecord, at *Damage) error {
	env, err := events.DecodeEnvelope(events.Record{Draft: events.Draft{Meta: r.meta}})
	if err != nil || len(env.GetDigest()) != events.DigestSize {
		c.rep.Unsealed++
		return nil
	}
	if digest := events.Digest(r.data); string(env.GetDigest()) != string(digest[:]) {
		at.What = "the data does not have the digest in its envelope"
		return at
	}
	return nil
}

// streams checks the order within every stream. The records have each found their entry, so that an entry without a
// record shows in the number.
func (c *checker) streams() error {
	var entries, next, last, hidden uint64
	var name string
	end := func() error {
		if hidden > next && hidden != tombstoned {
			return &Damage{What: "more is hidden than there is", Stream: name, Rev: hidden}
		}
		return nil
	}
	indexed := c.log.indexed.last // what follows was checked when it was read again
	err := eachKey(c.log.db, streamPrefix, streamsEnd, func(k, v []byte) error {
		e, err := parseStreamEntry(k, v)
		if err != nil {
			return &Damage{What: "an entry of a stream is damaged", Stream: string(e.stream), Rev: e.rev, Err: err}
		}
		if string(e.stream) != name {
			if err := end(); err != nil {
				return err
			}
			name, next, last, hidden = string(e.stream), 0, 0, 0
			c.rep.Streams++
		}
		damage := func(what string, pos uint64) error {
			return &Damage{What: what, Stream: name, Rev: next, Pos: events.Position(pos)}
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
				return damage("a stream names a record that is not there", pos)
			}
			next, last, entries = next+1, pos, entries+1
		}
		return nil
	})
	if err := cmp.Or(err, end()); err != nil {
		return err
	}
	if entries != indexed {
		return &Damage{What: fmt.Sprintf("streams name %d records, there are %d", entries, indexed)}
	}
	for _, h := range c.log.seq.active.heads.byKey {
		if h.base() == 0 {
			c.rep.Streams++
		}
	}
	return nil
}

// blobs checks that every blob is what its name says.
func (c *checker) blobs() error {
	return c.log.eachBlob(func(b *blob) error {
		if _, err := c.log.readBlob(b); err != nil {
			return &Damage{What: "a blob is not what its name says", Blob: fmt.Sprintf("%x", b.sum), Err: err}
		}
		c.rep.Blobs++
		return nil
	})
}

// frames checks what no key points to, but a new index would be made from.
func (c *checker) frames() (err error) {
	s := c.log.segments
	for to := c.log.tip(); to.end.segment > 0 && err == nil; to, err = s.tipAfter(to.end.segment - 1) {
		if err := s.scan(firstGroup(to.end.segment), to.end, func(frame) error { return nil }); err != nil {
			return err
		}
	}
	return err
}

// strangers looks for keys that no log has.
func (c *checker) unknownKeys() error {
	for _, gap := range [][2]string{{"", blobPrefix}, {blobsEnd, eventPrefix}, {eventsEnd, blockPrefix}, {blocksEnd, streamPrefix}, {streamsEnd, keysEnd}} {
		err := eachKey(c.log.db, gap[0], gap[1], func(k, _ []byte) error {
			if bytes.Equal(k, keyFormat) || bytes.Equal(k, keyIndexed) || bytes.Equal(k, keyArchived) {
				return nil
			}
			return &Damage{What: fmt.Sprintf("key %q belongs to nothing", k)}
		})
		if err != nil {
			return err
		}
	}
	return nil
}
