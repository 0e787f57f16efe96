// Package diskspace keeps a reserve on the disks of an orchestrator or a log server, so that a deletion can always be
// recorded and carried out. An event log that meets a full disk stops, and an erasure needs space before it frees any.
//
// A disk is full when less than the reserve is available. The process then accepts no further work. The first quarter
// of the reserve is for the content of the work that is running, the last quarter for erasures, and the rest for events.
//
// Other programs do not respect the reserve. When a disk gets short of space, half of the reserve is therefore
// allocated as a ballast file, which counts as available and is removed when little else is left.
//
// A Guard that records the available space also forecasts when each disk will be full. Forecasts only inform the
// operator; no refusal depends on them.
//
// This package is not offered to other programs, and may change in any release.
package diskspace

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// ErrFull is wrapped by the refusals of a Guard.
var ErrFull = errors.New("the orchestrator's disk is full")

const (
	defaultReserve = 512 << 20
	// maxAge is the age up to which a measurement can admit a request. A refusal is based on a new one.
	maxAge = 100 * time.Millisecond
	// measureTimeout limits the wait for a measurement, which can hang on a network file system.
	measureTimeout = time.Second
	pollInterval   = 500 * time.Millisecond
	// refusalMemory is how long a disk counts as full after content did not fit, unless space is freed.
	refusalMemory = 30 * time.Second
)

// Config configures a Guard. All fields but Reserve are required.
type Config struct {
	// Disks are the disks to watch, each with its Name and Dir. The first one has the events, and gets the ballast.
	Disks []Disk
	// Reserve is in bytes. The default is 512 MiB or a quarter of the disk, whichever is less. A negative value
	// disables the reserve.
	Reserve int64
	// Measure returns the free space and the size of a directory's file system, in bytes.
	Measure func(dir string) (free, size uint64, err error)
	Logger  *slog.Logger
}

// A Disk is the file system of a directory.
type Disk struct {
	Name, Dir  string // Clients see the name, but not the directory, which is empty for a remote disk.
	Free, Size int64  // in bytes; Size is 0 if the disk could not be measured

	Reserve, Ballast int64 // in bytes
}

func (d Disk) available() int64 { return d.Free + d.Ballast }

// Spare returns the available bytes beyond the reserve. It is negative for a full disk.
func (d Disk) Spare() int64 { return d.available() - d.Reserve }

// forEvents returns the number of bytes that events and indexes may take before they reach the space for erasures.
func (d Disk) forEvents() int64 {
	if d.Reserve == 0 {
		return math.MaxInt64
	}
	return max(d.available()-d.Reserve/4, 0)
}

// NearlyFull reports whether less than twice the reserve is available.
func (d Disk) NearlyFull() bool { return d.Reserve > 0 && d.available() < 2*d.Reserve }

func (d Disk) refusal() error {
	return fmt.Errorf("%w: its %s directory has %d MiB left, and %d MiB are reserved; "+
		"delete work (shardy pipeline delete), or have its operator free space; "+
		"the event log shrinks only with a retention period and serve --keep-history",
		ErrFull, d.Name, d.available()>>20, d.Reserve>>20)
}

// A Guard decides whether there is space for work and content. It is safe for concurrent use.
type Guard struct {
	cfg     Config
	ballast ballast              // belongs to the measurement that is running
	remote  atomic.Pointer[Disk] // the latest report of the log server, or nil

	mu        sync.Mutex // guards the fields below
	disks     []Disk
	began     time.Time     // the start of the latest measurement
	measuring chan struct{} // closed when that measurement ends; nil if it has
	writing   int64         // bytes that were admitted and are being written
	written   int64         // bytes whose write ended after the start of the measurement in disks
	refused   Disk          // the disk on which content last did not fit, as it was then
	refusedAt time.Time
	err       error // the reason why a disk counts as full, or nil
	notify    func(error)
	histories map[string]history // by the name of the disk; nil until Record is called
}

// New measures the disks. Call it before anything writes to them, because it removes the ballast from a full one.
func New(cfg Config) *Guard {
	g := &Guard{cfg: cfg, ballast: ballast{log: cfg.Logger}, notify: func(error) {}}
	g.refresh()
	return g
}

// Notify calls f with the result of Err, at once and whenever that changes from or to nil. f MUST NOT block or call g.
func (g *Guard) Notify(f func(error)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.notify = f
	f(g.err)
}

// Run measures the disks regularly until ctx is done.
func (g *Guard) Run(ctx context.Context) {
	for tick := time.Tick(pollInterval); ; {
		select {
		case <-tick:
			g.refresh()
		case <-ctx.Done():
			return
		}
	}
}

// Err returns ErrFull while uploads and new work must be refused.
func (g *Guard) Err() error {
	g.refresh()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err
}

// Disks returns the latest measurements.
func (g *Guard) Disks() []Disk {
	g.refresh()
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.disks)
}

// ForEvents returns the number of bytes that events and indexes may take before they reach the space for erasures.
func (g *Guard) ForEvents() int64 {
	bytes := int64(math.MaxInt64)
	for i, d := range g.Disks() {
		if i == 0 || d.Dir == "" {
			bytes = min(bytes, d.forEvents())
		}
	}
	return bytes
}

// ForIndexes is like ForEvents for the first disk alone, on which the indexes are even if the log is remote.
func (g *Guard) ForIndexes() int64 {
	if len(g.cfg.Disks) == 0 {
		return math.MaxInt64
	}
	return g.Disks()[0].forEvents()
}

// Take admits the write of some content, or returns ErrFull. After a success, the caller must call done when the write
// has ended. The content must fit on each disk, because the directories may share one.
func (g *Guard) Take(bytes int64) (done func(), err error) {
	g.refresh()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, d := range g.disks {
		left := d.available()
		if d.Dir != "" { // A log server gets only small content.
			left -= g.writing + g.written + bytes
		}
		if d.Reserve > 0 && left < d.Reserve/4*3 {
			g.refused = d
			g.refusedAt = time.Now()
			g.update()
			return nil, d.refusal()
		}
	}
	g.writing += bytes
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.writing -= bytes
		g.written += bytes
	}, nil
}

// refresh waits for a measurement if the latest one is too old. One that hangs occupies a single goroutine.
func (g *Guard) refresh() {
	g.mu.Lock()
	if g.measuring == nil && (g.err != nil || time.Since(g.began) > maxAge) {
		g.began = time.Now()
		g.measuring = make(chan struct{})
		go g.measure(g.written)
	}
	measuring, began := g.measuring, g.began
	g.mu.Unlock()
	if measuring == nil {
		return
	}
	select {
	case <-measuring:
	case <-time.After(measureTimeout - time.Since(began)):
	}
}

// measure replaces g.disks. written is the part of g.written that the result includes.
func (g *Guard) measure(written int64) {
	disks := g.measureDisks()
	if len(g.cfg.Disks) > 0 && g.ballast.adjust(disks[0]) {
		disks = g.measureDisks()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.disks = disks
	g.written -= written
	g.update()
	close(g.measuring)
	g.measuring = nil
}

func (g *Guard) measureDisks() []Disk {
	disks := slices.Clone(g.cfg.Disks)
	for i := range disks {
		d := &disks[i]
		free, size, err := g.cfg.Measure(d.Dir)
		if err != nil || size == 0 { // Writes report a broken disk by themselves.
			continue
		}
		d.Free = int64(min(free, 1<<62))
		d.Size = int64(min(size, 1<<62))
		d.Reserve = max(g.cfg.Reserve, 0)
		if g.cfg.Reserve == 0 {
			d.Reserve = min(defaultReserve, d.Size/4)
		}
		d.Ballast = ballastOn(d.Dir, disks[0].Dir)
	}
	if d := g.remote.Load(); d != nil {
		disks = append(disks, *d)
	}
	return disks
}

// update sets g.err, and reports a change. g.mu must be held.
func (g *Guard) update() {
	wasFull := g.err != nil
	g.err = nil
	if i := slices.IndexFunc(g.disks, g.isFull); i >= 0 {
		g.err = g.disks[i].refusal()
	}
	switch {
	case wasFull == (g.err != nil):
		return
	case wasFull:
		g.refused = Disk{}
		g.cfg.Logger.Info("the disk has space again; uploads and work continue")
	default:
		g.cfg.Logger.Error("uploads and new work are refused, and open jobs wait", "error", g.err)
	}
	g.notify(g.err)
}

// isFull also reports true for a while after content did not fit, although the reserve may be untouched. Workers would
// otherwise compute the same output again and again.
func (g *Guard) isFull(d Disk) bool {
	if d.Name == g.refused.Name && time.Since(g.refusedAt) < refusalMemory {
		return d.available() < max(d.Reserve, g.refused.available()+d.Reserve/16)
	}
	return d.available() < d.Reserve
}
