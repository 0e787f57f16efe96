// Package spool stores the payloads that are arriving from workers, within one limit for memory and one for files.
//
// A payload takes space only as its bytes arrive, in blocks. A block is in memory while that limit allows, and
// otherwise in a temporary file. Nothing waits for space, because a worker whose upload stalls drops its connection.
// If neither limit allows another block, the payload that would take longest to finish is dropped instead. The
// estimate follows its recent rate, so a worker can keep space from others only while it sends faster than they do.
//
// Temporary files have no name where the system allows that, so their content ends with the process.
package spool

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/diskspace"
)

// ErrDropped means that a payload has lost its bytes, because their space was needed.
var ErrDropped = errors.New("the memory and the temporary files for uploads are full")

const (
	blockSize = 64 << 10
	// unclaimedShare is the inverse of the part of the file limit that all unclaimed payloads together may take.
	unclaimedShare = 16
	measureEvery   = 100 * time.Millisecond
	filePattern    = "shardy-upload-*"
)

type block = [blockSize]byte

var blockPool = sync.Pool{New: func() any { return new(block) }}

// Memory is the limit for blocks in memory. Its methods MUST NOT block.
type Memory interface {
	TryReserve(bytes uint64) bool
	Unreserve(bytes uint64)
}

// Config configures a Spool.
type Config struct {
	Memory   Memory
	Dir      string // for the temporary files; by default, that of the system
	MaxFiles uint64 // the limit for their total size, in bytes
	// SpareDisk, if set, returns the bytes that can still be written to Dir without harm. The files then take at most
	// half of what would be spare without them.
	SpareDisk func() int64
}

// A Spool holds payloads. It is safe for concurrent use.
type Spool struct {
	cfg Config

	mu        sync.Mutex // guards the fields below and those of all payloads; not held during I/O
	payloads  map[*Payload]struct{}
	inFiles   uint64 // the bytes of all blocks in files
	unclaimed uint64 // of these, the bytes of unclaimed payloads
	dropped   uint64
	fileLimit uint64    // for inFiles
	measured  time.Time // when fileLimit was last derived from the disk
}

// New returns an empty spool, and removes the files that a crash has left.
func New(cfg Config) *Spool {
	if cfg.Dir == "" {
		cfg.Dir = os.TempDir()
	}
	entries, _ := os.ReadDir(cfg.Dir) // A directory that cannot be used fails the first payload that needs it.
	for _, e := range entries {
		if left, _ := filepath.Match(filePattern, e.Name()); left {
			_ = os.Remove(filepath.Join(cfg.Dir, e.Name())) // It fails for a file that another process uses.
		}
	}
	return &Spool{cfg: cfg, fileLimit: cfg.MaxFiles, payloads: map[*Payload]struct{}{}}
}

// Usage returns the bytes in temporary files, and the number of payloads that were dropped for lack of space.
func (s *Spool) Usage() (inFiles, dropped uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inFiles, s.dropped
}

// measureDisk renews the limit for files, if it is old. It holds no lock during the measurement, which can block.
func (s *Spool) measureDisk() {
	s.mu.Lock()
	due := s.cfg.SpareDisk != nil && time.Since(s.measured) >= measureEvery
	if due {
		s.measured = time.Now()
	}
	s.mu.Unlock()
	if !due {
		return
	}
	spare := min(s.cfg.SpareDisk(), math.MaxInt64/2)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fileLimit = min(s.cfg.MaxFiles, uint64(max(spare+int64(s.inFiles), 0))/2)
}

// addBlock gives p its next block, or drops it.
func (s *Spool) addBlock(p *Payload, now time.Time) {
	// Memory that a victim frees may go to the connections' queues instead. Only files are worth freeing then.
	for onlyFiles := false; p.err == nil; {
		fits := s.inFiles+blockSize <= s.fileLimit
		switch {
		case p.unclaimed && (!fits || s.unclaimed+blockSize > s.fileLimit/unclaimedShare):
			s.evict(p)
		case !p.unclaimed && s.cfg.Memory.TryReserve(blockSize):
			p.blocks = append(p.blocks, blockPool.Get().(*block))
			return
		case fits:
			p.blocks = append(p.blocks, nil)
			p.inFile += blockSize
			s.inFiles += blockSize
			if p.unclaimed {
				s.unclaimed += blockSize
			}
			return
		default:
			victim := s.slowest(p, now, onlyFiles)
			onlyFiles = onlyFiles || victim.inFile == 0
			s.evict(victim)
		}
	}
}

// slowest returns the payload that would take longest to finish. Among equals, that is p.
func (s *Spool) slowest(p *Payload, now time.Time, onlyFiles bool) *Payload {
	longest := p.secondsLeft(now)
	for other := range s.payloads {
		if len(other.blocks) == 0 || other.reading || onlyFiles && other.inFile == 0 {
			continue
		}
		if left := other.secondsLeft(now); left > longest {
			p = other
			longest = left
		}
	}
	return p
}

func (s *Spool) evict(p *Payload) {
	s.dropped++
	s.free(p, ErrDropped)
}

// free ends a payload with the given error, unless it has ended.
func (s *Spool) free(p *Payload, err error) {
	if p.err != nil {
		return
	}
	p.err = err
	for _, b := range p.blocks {
		if b != nil {
			blockPool.Put(b)
		}
	}
	if inMemory := uint64(len(p.blocks))*blockSize - p.inFile; inMemory > 0 {
		s.cfg.Memory.Unreserve(inMemory)
	}
	s.inFiles -= p.inFile
	if p.unclaimed {
		s.unclaimed -= p.inFile
	}
	if p.file != nil {
		go p.file.close() // Freeing a large file takes milliseconds.
	}
	p.storage = storage{}
	delete(s.payloads, p)
}

// A tempFile is created by its first write.
type tempFile struct {
	dir string

	mu      sync.Mutex // guards the fields below
	file    *os.File
	discard func() // closes file
	closed  bool
}

func (f *tempFile) open() (*os.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, os.ErrClosed
	}
	if f.file == nil {
		file, discard, err := diskspace.CreateTemp(f.dir, filePattern)
		if err != nil {
			return nil, err
		}
		f.file = file
		f.discard = discard
	}
	return f.file, nil
}

func (f *tempFile) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	if f.file != nil {
		f.discard()
	}
}
