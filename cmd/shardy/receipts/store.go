package receipts

import (
	"crypto/ed25519"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Errors returned by Open and by the methods of Store.
var (
	ErrConfig = errors.New("receipts: bad configuration")
	ErrTooBig = errors.New("receipts: receipt is too large")
	ErrFull   = errors.New("receipts: too many orchestrators")
	ErrClosed = errors.New("receipts: closed")
)

const (
	// MaxOrchestrators is the maximum number of orchestrators for which receipts are stored. It is
	// limited because keys are free to create and each could fill a directory.
	MaxOrchestrators = 16
	// MaxEntry is the maximum size of an encoded receipt, in bytes.
	MaxEntry = 512 << 10

	segmentsPerDir = 8 // a segment file is rotated at this fraction of Config.MaxBytes
	headerSize     = 8 // entry header: length and CRC-32C, both big endian
	suffix         = ".receipts"
	journalSuffix  = ".journal"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Config configures a Store. A zero field selects its default.
type Config struct {
	// MaxBytes limits the disk space per orchestrator; the oldest receipts are deleted first. The
	// default is 64 MiB and the minimum is 1 MiB.
	MaxBytes int64
	// SyncAfter is the longest time that a written receipt remains unsynced. The default is one
	// second.
	SyncAfter time.Duration
}

// A Store writes receipts. Its methods are safe for concurrent use, and two processes may write to
// the same directory.
type Store struct {
	dir string
	cfg Config

	mu      sync.Mutex
	writers map[string]*segmentWriter // by orchestrator; guarded by mu
	sync    *time.Timer               // pending while there is unsynced data; guarded by mu
	armed   bool                      // whether sync is pending; guarded by mu
	failed  error                     // error of a background sync, returned by the next call; guarded by mu
	closed  bool                      // guarded by mu
}

// A segmentWriter appends to the segment files in one orchestrator's directory.
type segmentWriter struct {
	dir   string
	file  *os.File // the newest segment, or nil if none is open
	size  int64    // size of file
	dirty bool     // whether file has unsynced data
}

// Open returns a store in dir, creating the directory if necessary.
func Open(dir string, cfg Config) (*Store, error) {
	if cfg.MaxBytes == 0 {
		cfg.MaxBytes = 64 << 20
	}
	if cfg.SyncAfter == 0 {
		cfg.SyncAfter = time.Second
	}
	if cfg.MaxBytes < 1<<20 || cfg.SyncAfter < 0 {
		return nil, fmt.Errorf("%w: %d bytes, sync after %s", ErrConfig, cfg.MaxBytes, cfg.SyncAfter)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return &Store{dir: dir, cfg: cfg, writers: make(map[string]*segmentWriter)}, nil
}

// Keep appends a receipt. If it returns nil, the receipt has been written to the operating system
// and will be synced within SyncAfter.
func (s *Store) Keep(k *workerv1.KeptReceipt) error {
	if len(k.GetOrchestrator()) != ed25519.PublicKeySize {
		return fmt.Errorf("%w: key of %d bytes", ErrConfig, len(k.GetOrchestrator()))
	}
	entry, err := encode(k)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	f, err := s.open(hex.EncodeToString(k.Orchestrator))
	if err == nil {
		err = s.append(f, entry)
	}
	err = errors.Join(err, s.failed)
	s.failed = nil
	return err
}

// OpenJournal opens the file in which a worker lists the results that still lack an orchestrator's receipt. The caller
// defines its content. Unless create is set, a missing file is an error.
func (s *Store) OpenJournal(orchestrator, worker []byte, create bool) (*os.File, error) {
	name := hex.EncodeToString(orchestrator)
	path := filepath.Join(s.dir, name, hex.EncodeToString(worker)+journalSuffix)
	if !create {
		return os.OpenFile(path, os.O_RDWR, 0)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.open(name); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
}

// encode returns the on-disk entry for a receipt.
func encode(k *workerv1.KeptReceipt) ([]byte, error) {
	b, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, headerSize), k)
	if err != nil {
		return nil, err
	}
	if len(b)-headerSize > MaxEntry {
		return nil, fmt.Errorf("%w: %d bytes", ErrTooBig, len(b)-headerSize)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-headerSize))
	binary.BigEndian.PutUint32(b[4:], crc32.Checksum(b[headerSize:], castagnoli))
	return b, nil
}

// open returns the writer for an orchestrator, creating its directory if necessary. The caller must
// hold mu.
func (s *Store) open(name string) (*segmentWriter, error) {
	if f := s.writers[name]; f != nil {
		return f, nil
	}
	all, err := orchestratorDirs(s.dir)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(all, name) && len(all) >= MaxOrchestrators {
		return nil, fmt.Errorf("%w: %d", ErrFull, len(all))
	}
	f := &segmentWriter{dir: filepath.Join(s.dir, name)}
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return nil, err
	}
	if err := durable.SyncDir(s.dir); err != nil {
		return nil, err
	}
	s.writers[name] = f
	return f, nil
}

// append writes an entry with a single system call, so that the entries of two processes do not
// interleave. The caller must hold mu.
func (s *Store) append(f *segmentWriter, entry []byte) error {
	if f.file == nil || f.size+int64(len(entry)) > s.cfg.MaxBytes/segmentsPerDir {
		if err := s.rotate(f, int64(len(entry))); err != nil {
			return err
		}
	}
	n, err := f.file.Write(entry)
	f.size += int64(n)
	if err != nil { // The entry may be torn, so later entries go to a new file.
		return errors.Join(err, f.finish())
	}
	f.dirty = true
	if !s.armed {
		s.armed = true
		if s.sync == nil {
			s.sync = time.AfterFunc(s.cfg.SyncAfter, s.flush)
		} else {
			s.sync.Reset(s.cfg.SyncAfter)
		}
	}
	return nil
}

// rotate closes the open segment and opens one with space for more bytes. If no segment was open,
// it reuses the newest one on disk, provided that it is intact and has space. Otherwise it deletes
// the oldest segments as needed to stay within MaxBytes, and creates a new one.
func (s *Store) rotate(f *segmentWriter, more int64) error {
	fresh := f.file == nil
	if err := f.finish(); err != nil {
		return err
	}
	names, err := listSegments(f.dir)
	if err != nil {
		return err
	}
	last := 0
	if n := len(names); n > 0 {
		last = segmentNumber(names[n-1])
		if fresh {
			if ok, err := f.resume(filepath.Join(f.dir, names[n-1]), s.cfg.MaxBytes/segmentsPerDir-more); ok || err != nil {
				return err
			}
		}
	}
	if err := prune(f.dir, names, s.cfg.MaxBytes-s.cfg.MaxBytes/segmentsPerDir); err != nil {
		return err
	}
	for { // Try the next number if another process has created the file first.
		last++
		f.file, err = os.OpenFile(filepath.Join(f.dir, fmt.Sprintf("%08d%s", last, suffix)), os.O_CREATE|os.O_EXCL|os.O_APPEND|os.O_WRONLY, 0o600)
		if !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	if err != nil {
		return err
	}
	f.size = 0
	return durable.SyncDir(f.dir)
}

// resume reopens a segment left by an earlier run, if it ends with a complete entry and is no
// larger than capacity.
func (f *segmentWriter) resume(path string, capacity int64) (bool, error) {
	data, err := written.File(path, capacity)
	if errors.Is(err, written.ErrTooLarge) {
		return false, nil // a full segment is left unchanged
	}
	if err != nil {
		return false, err
	}
	end, err := entries(data, func(*workerv1.KeptReceipt) bool { return true })
	if err != nil {
		return false, nil // a torn segment is left unchanged
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return false, err
	}
	f.file, f.size = file, int64(end)
	return true, nil
}

// prune deletes the oldest segments until the total size is at most limit.
func prune(dir string, names []string, limit int64) error {
	var total int64
	sizes := make([]int64, len(names))
	for i, name := range names {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err == nil {
			sizes[i] = info.Size()
		}
		total += sizes[i]
	}
	for i, name := range names {
		if total <= limit {
			return nil
		}
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		total -= sizes[i]
	}
	return nil
}

// finish syncs and closes the open segment.
func (f *segmentWriter) finish() error {
	if f.file == nil {
		return nil
	}
	err := f.flush()
	err = errors.Join(err, f.file.Close())
	f.file, f.size = nil, 0
	return err
}

func (f *segmentWriter) flush() error {
	if !f.dirty {
		return nil
	}
	f.dirty = false
	return f.file.Sync()
}

// flush syncs all open segments.
func (s *Store) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = false
	for _, f := range s.writers {
		if f.file != nil {
			s.failed = errors.Join(s.failed, f.flush())
		}
	}
}

// Close syncs and closes all files.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	if s.sync != nil {
		s.sync.Stop()
	}
	err := s.failed
	for _, f := range s.writers {
		err = errors.Join(err, f.finish())
	}
	return err
}

// orchestratorDirs lists the subdirectories of dir that are named after an orchestrator's key.
func orchestratorDirs(dir string) (names []string, err error) {
	all, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range all {
		if key, err := hex.DecodeString(e.Name()); err == nil && len(key) == ed25519.PublicKeySize && e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// listSegments lists the segment files in an orchestrator's directory, oldest first.
func listSegments(dir string) (names []string, err error) {
	all, err := os.ReadDir(dir)
	for _, e := range all {
		if segmentNumber(e.Name()) > 0 {
			names = append(names, e.Name())
		}
	}
	slices.SortFunc(names, func(a, b string) int { return segmentNumber(a) - segmentNumber(b) })
	return names, err
}

// segmentNumber returns the number in a segment's file name, or 0 if name is not a segment.
func segmentNumber(name string) int {
	digits, ok := strings.CutSuffix(name, suffix)
	n, err := strconv.Atoi(digits)
	if !ok || err != nil || n < 0 {
		return 0
	}
	return n
}

// Beside returns the default receipts directory for the worker with the given key file.
func Beside(keyFile string) string { return strings.TrimSuffix(keyFile, ".key") + suffix }
