package saved

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/logread"
)

// A Snapshot saves state that its owner holds in memory. Its file consists of a header, the owner's bytes, and the
// SHA-256 of both. It is safe for concurrent use.
type Snapshot struct {
	cfg      Config
	encode   func() (Anchor, []byte, error)
	schedule schedule
	dirty    atomic.Bool
	writing  sync.Mutex // held while the file is replaced or removed
}

// NewSnapshot returns a snapshot of the state that encode returns. encode is called from other goroutines, so it
// must take the owner's lock. delay is the time from a change to its save, or 0 for the default.
func NewSnapshot(cfg Config, delay time.Duration, encode func() (Anchor, []byte, error)) *Snapshot {
	s := &Snapshot{cfg: cfg, encode: encode}
	s.schedule.delay = delay
	s.schedule.save = func() {
		if err := s.Save(); err != nil {
			cfg.warnUnsaved(err)
		}
	}
	return s
}

// Load passes the saved bytes to decode, and returns their anchor. If there is no usable file, it does what LoadBase
// does. decode must replace the owner's state. After the zero Anchor, the owner must discard whatever it has decoded.
func (s *Snapshot) Load(ctx context.Context, decode func([]byte) error) (Anchor, error) {
	anchor, err := s.loadFile(ctx, decode)
	if err != nil || s.cfg.Base == "" {
		return anchor, err
	}
	horizon, err := logread.Horizon(ctx, s.cfg.Log)
	if err != nil || uint64(anchor.Pos) >= horizon.GetPosition() {
		return anchor, err
	}
	return s.LoadBase(ctx, decode)
}

// LoadBase passes the state at the log's horizon to decode, and returns an anchor that has only the horizon's position.
// It returns the zero Anchor if nothing was dropped from the log.
func (s *Snapshot) LoadBase(ctx context.Context, decode func([]byte) error) (Anchor, error) {
	base, states, err := logread.ReadBase(ctx, s.cfg.Log)
	for errors.Is(err, events.ErrDropped) {
		base, states, err = logread.ReadBase(ctx, s.cfg.Log)
	}
	if err != nil || base == nil {
		return Anchor{}, err
	}
	i := slices.IndexFunc(states, func(state logread.State) bool { return state.Name == s.cfg.Base })
	if i < 0 {
		return Anchor{}, fmt.Errorf("%w: the base of the history lacks the state %q", events.ErrCorrupt, s.cfg.Base)
	}
	err = header{Format: states[i].Format}.checkFormat(s.cfg.Format)
	if err == nil {
		err = decode(states[i].Data)
	}
	if err != nil {
		return Anchor{}, fmt.Errorf("the state %q in the base of the history: %w", s.cfg.Base, err)
	}
	return Anchor{Pos: events.Position(base.Position)}, nil
}

// BaseState returns the owner's state for the base of a log. The caller must not hold the owner's lock.
func (s *Snapshot) BaseState() (logread.State, error) {
	_, data, err := s.encode()
	return logread.State{Name: s.cfg.Base, Format: s.cfg.Format, Data: data}, err
}

// loadFile returns the zero Anchor if there is no usable file. It fails only if ctx ends.
func (s *Snapshot) loadFile(ctx context.Context, decode func([]byte) error) (Anchor, error) {
	if s.cfg.Path == "" {
		return Anchor{}, nil
	}
	h, body, err := readSnapshot(s.cfg.Path)
	if err == nil {
		err = h.checkFormat(s.cfg.Format)
	}
	if err == nil {
		err = h.Anchor.check(ctx, s.cfg.Log)
	}
	if err == nil {
		err = decode(body)
	}
	if err == nil {
		return h.Anchor, nil
	}
	if ctx.Err() == nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.warnUnusable(err)
	}
	return Anchor{}, ctx.Err()
}

// ReadAnchor returns the anchor of a snapshot's file, whatever its format.
func ReadAnchor(path string) (Anchor, error) {
	h, _, err := readSnapshot(path)
	return h.Anchor, err
}

func readSnapshot(path string) (header, []byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return header{}, nil, err
	}
	return parseSnapshot(data)
}

func parseSnapshot(data []byte) (header, []byte, error) {
	end := len(data) - sha256.Size
	if end < 0 || sha256.Sum256(data[:end]) != [sha256.Size]byte(data[end:]) {
		return header{}, nil, errDamaged
	}
	line, body, _ := bytes.Cut(data[:end], []byte("\n"))
	h, err := parseHeader(line)
	return h, body, err
}

// Changed plans a save after the owner has applied n events. It does not block.
func (s *Snapshot) Changed(n int) {
	if s.cfg.Path != "" && n > 0 {
		s.dirty.Store(true)
		s.schedule.changed(n)
	}
}

// Save writes the file now, if the state has changed. Nothing is written after it until the next call of Changed.
// The caller must not hold the owner's lock.
func (s *Snapshot) Save() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.schedule.cancel()
	if !s.dirty.Swap(false) {
		return nil
	}
	err := s.write()
	if err != nil {
		s.dirty.Store(true)
	}
	return err
}

func (s *Snapshot) write() error {
	anchor, body, err := s.encode()
	if err != nil || anchor.Stream == "" {
		return err
	}
	line := header{Format: s.cfg.Format, Anchor: anchor}.encode()
	sum := sha256.New()
	sum.Write(line)
	sum.Write(body)
	return durable.Replace(s.cfg.Path, line, body, sum.Sum(nil))
}

// Remove deletes the file, after the owner has emptied its state. The caller must not hold the owner's lock.
func (s *Snapshot) Remove() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.cfg.Path == "" {
		return nil
	}
	if err := os.Remove(s.cfg.Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
