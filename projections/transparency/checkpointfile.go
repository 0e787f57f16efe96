package transparency

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"
)

// Kept is a signed checkpoint that is stored in the tree's directory.
type Kept struct {
	At         time.Time // the server's time of signing, to the second; not itself signed
	Checkpoint Checkpoint
	Signed     []byte
}

// The checkpoints file is text. Each entry is a line "== <RFC 3339 time> <length>" followed by a
// signed note of that length. Entries are appended, and the file is occasionally rewritten to prune
// old ones. Pruning keeps the newest 256, the last of each hour for 30 days, and the last of each
// day forever. It loses nothing, because the next remaining checkpoint covers the same records.
const (
	keptMark   = "== "
	keepNewest = 256
	keepHourly = 30 * 24 * time.Hour
	// pruneEvery sets how often old checkpoints are pruned: pruning is attempted whenever the
	// number of stored checkpoints is a multiple of it.
	pruneEvery = 512
)

func (k Kept) entry() []byte {
	return append(fmt.Appendf(nil, "%s%s %d\n", keptMark, k.At.UTC().Format(time.RFC3339), len(k.Signed)), k.Signed...)
}

// parseEntry parses the first entry of b. It verifies the signature unless server is nil.
func parseEntry(b []byte, server ed25519.PublicKey) (k Kept, rest []byte, err error) {
	line, rest, ok := bytes.Cut(b, []byte("\n"))
	fields := strings.Split(strings.TrimPrefix(string(line), keptMark), " ")
	if !ok || !bytes.HasPrefix(b, []byte(keptMark)) || len(fields) != 2 {
		return k, b, fmt.Errorf("%w: missing header line", ErrCheckpoint)
	}
	at, err := time.Parse(time.RFC3339, fields[0])
	if err != nil {
		return k, b, fmt.Errorf("%w: invalid time %q", ErrCheckpoint, fields[0])
	}
	n, err := strconv.ParseUint(fields[1], 10, 31)
	if err != nil || n > MaxCheckpointBytes {
		return k, b, fmt.Errorf("%w: invalid length %q", ErrCheckpoint, fields[1])
	}
	if n > uint64(len(rest)) {
		return k, b, fmt.Errorf("%w: truncated entry", ErrCheckpoint)
	}
	k = Kept{At: at.UTC(), Signed: bytes.Clone(rest[:n])}
	if server == nil {
		text, _, _ := strings.Cut(string(k.Signed), "\n\n")
		k.Checkpoint, err = ParseCheckpoint(text + "\n")
	} else {
		k.Checkpoint, err = OpenCheckpoint(k.Signed, server)
	}
	if err != nil {
		return k, b, err
	}
	return k, rest[n:], nil
}

// parseKept parses a checkpoints file and returns the length of its valid prefix. It ignores a torn
// final entry, which was never published. For any other damage it returns an error together with
// the preceding valid entries.
func parseKept(b []byte, server ed25519.PublicKey) (kept []Kept, good int, err error) {
	for rest := b; len(rest) > 0; {
		k, next, err := parseEntry(rest, server)
		if err != nil {
			if isTornWrite(rest) {
				return kept, good, nil
			}
			return kept, good, fmt.Errorf("%s: entry %d: %w", checkpointsFile, len(kept), err)
		}
		if n := len(kept); n > 0 && k.Checkpoint.Size <= kept[n-1].Checkpoint.Size {
			return kept, good, fmt.Errorf("%s: entry %d: %w: size %d does not exceed the previous size %d", checkpointsFile, n, ErrCheckpoint,
				k.Checkpoint.Size, kept[n-1].Checkpoint.Size)
		}
		kept = append(kept, k)
		good += len(rest) - len(next)
		rest = next
	}
	return kept, good, nil
}

// isTornWrite reports whether b, the end of the file, looks like an entry that a crash interrupted:
// it is shorter than its header says, or ends in zeros from unwritten blocks.
func isTornWrite(b []byte) bool {
	if i := bytes.IndexByte(b, 0); i >= 0 {
		return len(bytes.Trim(b[i:], "\x00")) == 0
	}
	line, rest, ok := bytes.Cut(b, []byte("\n"))
	if !ok {
		return len(b) < 64 && strings.HasPrefix(keptMark+"2", string(b[:min(len(b), len(keptMark)+1)]))
	}
	fields := strings.Fields(string(line))
	if len(fields) != 3 || !bytes.HasPrefix(line, []byte(keptMark)) {
		return false
	}
	n, err := strconv.ParseUint(fields[2], 10, 31)
	return err == nil && n <= MaxCheckpointBytes && uint64(len(rest)) < n
}

// readKept reads the checkpoints file. A missing file counts as empty.
func readKept(dir storage, server ed25519.PublicKey) ([]Kept, int, error) {
	b, err := dir.read(checkpointsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	return parseKept(b, server)
}

// prune returns the checkpoints to retain. The input is oldest first, and ages are measured from
// the newest checkpoint.
func prune(kept []Kept) []Kept {
	if len(kept) <= keepNewest {
		return kept
	}
	old := kept[:len(kept)-keepNewest]
	now := kept[len(kept)-1].At
	out := make([]Kept, 0, len(kept))
	for i, k := range old {
		span := 24 * time.Hour
		if now.Sub(k.At) < keepHourly {
			span = time.Hour
		}
		if next := kept[i+1]; !next.At.Truncate(span).Equal(k.At.Truncate(span)) {
			out = append(out, k)
		}
	}
	return append(out, kept[len(kept)-keepNewest:]...)
}
