package blobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// Every lookup of a blob in the log or in a pack verifies it, but a lookup of an object does not read the content.
// A read that finds an object damaged therefore writes a damage mark, which is an empty object beside it. All processes
// see the mark, also after a restart, and verify a marked object before they rely on it.
//
// The damaged object keeps its key. A mark that is outdated or mistaken thus costs one read and never any content, and
// erasures and sweeps find the damaged bytes in their usual place.

// damageSuffix follows a blob's key in the name of its damage mark.
const damageSuffix = ".damaged"

// markTimeout limits the write of a damage mark, which outlasts the call that found the damage.
const markTimeout = 10 * time.Second

// markDamaged writes the damage mark of an object, and returns the error for its reader.
func (s *looseStore) markDamaged(ctx context.Context, sum [32]byte) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), markTimeout)
	defer cancel()
	// A bucket that refuses the mark would refuse the right bytes too. The next read tries again.
	_ = s.backend.write(ctx, Key(sum)+damageSuffix, bytes.NewReader(nil), "")
	return fmt.Errorf("%w: %x", ErrCorrupt, sum)
}

// verifyIfMarked reads an object if it has a damage mark, and removes the mark if the object is intact.
func (s *looseStore) verifyIfMarked(ctx context.Context, sum [32]byte) error {
	mark := Key(sum) + damageSuffix
	marked, err := s.backend.bucket.Exists(ctx, mark)
	if !marked {
		return unavailable(ctx, err)
	}
	r, err := s.openObject(ctx, sum, Key(sum))
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := io.Copy(io.Discard, r); err != nil {
		return err
	}
	_ = s.backend.bucket.Delete(ctx, mark) // A mark that stays costs another read.
	return nil
}

// absentIfDamaged makes the error for a damaged blob match ErrNotFound too. A caller that only looks a blob up then
// asks for its content as it does for a new one.
func absentIfDamaged(err error) error {
	if errors.Is(err, ErrCorrupt) {
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	return err
}

// beginsWith reports whether a file can be read and begins with data.
func (f *localDir) beginsWith(key string, data []byte) bool {
	file, err := os.Open(f.path(key))
	if err != nil {
		return false
	}
	defer file.Close()
	buf := make([]byte, min(len(data), 64<<10))
	for len(data) > 0 {
		n, err := io.ReadFull(file, buf[:min(len(buf), len(data))])
		if err != nil || !bytes.Equal(buf[:n], data[:n]) {
			return false
		}
		data = data[n:]
	}
	return true
}
