package sandbox

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
)

// Invariant: a module's cache entry comes from a child that has received no other module and no
// input. Any other child may have been taken over, and could supply code of its choice. Modules
// with the same code share an entry, and the compiler sees nothing in which they differ.

// minSeparateCompile is the size, in bytes, from which a module is worth a child process of its own
// to get it into the cache. A smaller module compiles faster than a process starts.
const minSeparateCompile = 32 << 10

// codeDir returns the directory of the cache entries.
func (c Config) codeDir() string { return filepath.Join(c.CacheDir, c.Engine+"-"+runtime.GOARCH) }

// entryPath returns the path of the cache entry for a module's code.
func (c Config) entryPath(name [32]byte, module []byte) string {
	code, _ := separate(name, module)
	return filepath.Join(c.codeDir(), hex.EncodeToString(code[:]))
}

// compile makes the running child load a module, through the cache if there is one. The caller
// holds s.token.
func (s *Sandbox) compile(ctx context.Context, name [32]byte, module []byte) error {
	if s.cfg.CacheDir == "" {
		_, err := s.sendModule(ctx, name, module)
		return err
	}
	entry := s.cfg.entryPath(name, module)
	trusted := !s.child.exposed
	if _, err := os.Stat(entry); err != nil && !trusted && len(module) >= minSeparateCompile {
		if err := s.compileSeparately(ctx, name, module); err != nil {
			return err
		}
	}
	s.child.exposed = true
	offered, err := s.offerEntry(ctx, entry)
	if err != nil {
		return fmt.Errorf("load: %w", err)
	}
	compiled, err := s.sendModule(ctx, name, module)
	switch {
	case err != nil || !compiled:
		return err
	case trusted:
		return s.storeEntry(ctx, entry)
	case offered:
		_ = os.Remove(entry) // It is unusable, and the next load replaces it.
	}
	return nil
}

// compileSeparately puts a module into the cache with a child that exists only for this purpose.
func (s *Sandbox) compileSeparately(ctx context.Context, name [32]byte, module []byte) error {
	separate := &Sandbox{cfg: s.cfg, group: s.group}
	defer separate.stopChild()
	defer func() { s.used.Add(separate.used.Load()) }()
	if err := separate.ensureChild(ctx); err != nil {
		return err
	}
	return separate.compile(ctx, name, module)
}

// sendModule loads a module, and reports whether the child has a new cache entry for it.
func (s *Sandbox) sendModule(ctx context.Context, name [32]byte, module []byte) (compiled bool, err error) {
	ctx, cancel := s.child.withCPULimit(ctx, compileBackstop*compileLimit(s.cfg.CompileTimeout, len(module)))
	defer cancel()
	reply, err := s.exchange(ctx, frameLoad, name[:], module)
	switch {
	case errors.Is(err, ErrTimeout):
		return false, fmt.Errorf("%w within %s: %w", ErrCompile, compileLimit(s.cfg.CompileTimeout, len(module)), err)
	case err != nil:
		return false, fmt.Errorf("load: %w", err)
	}
	return len(reply) > 0, nil
}

// offerEntry sends a cache entry to the child, if it exists. Only a failure of the child is an
// error: the child detects an entry that could not be read completely, and compiles the module.
func (s *Sandbox) offerEntry(ctx context.Context, entry string) (offered bool, err error) {
	f, err := os.Open(entry)
	if err != nil {
		return false, nil
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() > maxEntry {
		return true, nil
	}
	ctx, cancel := s.withLimit(ctx, s.cfg.StartTimeout)
	defer cancel()
	size := binary.LittleEndian.AppendUint64(nil, uint64(info.Size()))
	part := make([]byte, min(info.Size(), entryPart))
	for {
		n, _ := io.ReadFull(f, part)
		if n == 0 {
			return true, nil
		}
		if _, err := s.exchange(ctx, frameOffer, size, part[:n]); err != nil {
			return true, err
		}
	}
}

// storeEntry fetches the child's new cache entry and stores it atomically. Only a failure of the
// child is an error, because a full disk must not fail the module.
func (s *Sandbox) storeEntry(ctx context.Context, entry string) error {
	f, err := os.CreateTemp(filepath.Dir(entry), filepath.Base(entry)+".*.tmp")
	if err != nil {
		return nil
	}
	defer os.Remove(f.Name())
	defer f.Close()
	ctx, cancel := s.withLimit(ctx, s.cfg.StartTimeout)
	defer cancel()
	for size := int64(0); size <= min(s.cfg.CacheBytes, maxEntry); {
		part, err := s.exchange(ctx, frameFetch)
		if err != nil {
			return fmt.Errorf("load: %w", err)
		}
		if len(part) == 0 {
			if f.Close() == nil && os.Rename(f.Name(), entry) == nil {
				TrimCache(s.cfg.CacheDir, s.cfg.CacheBytes)
			}
			break
		}
		if _, err := f.Write(part); err != nil {
			break
		}
		size += int64(len(part))
	}
	return nil
}
