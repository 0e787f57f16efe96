package transparency

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"time"
)

// VerifyOptions configures [Verify]. The zero value compares the log, the tiles and the stored
// checkpoints, but does not check signatures, so callers should set Key.
type VerifyOptions struct {
	// Key is the server's public key. If it is nil, signatures are not checked.
	Key ed25519.PublicKey
	// Outside holds signed checkpoints that were stored elsewhere. Verify fails if one is malformed
	// or not signed with Key.
	Outside [][]byte
	// Workers is the number of goroutines that hash records. The default is GOMAXPROCS.
	Workers int
	// MaxFound is the maximum number of findings to list. The default is 20.
	MaxFound int
	// OwnStreams skips and counts the records of other applications, like [Options.OwnStreams]. A
	// checkpoint of an earlier release, which covers those records too, still matches.
	OwnStreams bool
	// KeepsDropped says that the log is a backup, which has the events of the drops that follow its base.
	KeepsDropped bool
}

const defaultMaxFound = 20

// Verify hashes the whole log and compares it with the tiles and checkpoints in dir and with the
// external checkpoints. If dir is empty, it uses only the external ones. It writes nothing. An
// error means that the verification could not be completed; inconsistencies are in the report.
func Verify(ctx context.Context, log Log, dir string, opts VerifyOptions) (Report, error) {
	tree := storage(newMemoryStorage())
	if dir != "" {
		d, err := openDisk(dir, false)
		if err != nil {
			return Report{}, err
		}
		tree = d
	}
	if opts.OwnStreams {
		return verifyRestored(ctx, log, tree, opts)
	}
	return verify(ctx, log, tree, opts)
}

func verify(ctx context.Context, log Log, dir storage, opts VerifyOptions) (Report, error) {
	begun := time.Now()
	if opts.MaxFound < 1 {
		opts.MaxFound = defaultMaxFound
	}
	outside := make([]Checkpoint, len(opts.Outside))
	for i, signed := range opts.Outside {
		var err error
		if outside[i], err = openFor(signed, opts.Key); err != nil {
			return Report{}, fmt.Errorf("external checkpoint: %w", err)
		}
	}
	kept, _, kerr := readKept(dir, opts.Key)
	if kerr != nil && !errors.Is(kerr, ErrCheckpoint) && !errors.Is(kerr, ErrSignature) {
		return Report{}, kerr
	}
	tiles, terr := readStored(dir)
	if terr != nil && !errors.Is(terr, ErrDamaged) {
		return Report{}, terr
	}
	c := newComparer(tiles, kept, outside, opts.MaxFound)
	if kerr != nil {
		c.found.add(newFinding(Signature, 0, 0, nil, "%v", kerr))
	}
	if terr != nil {
		c.found.add(newFinding(Tile, 0, 0, nil, "%v", terr))
	}
	if err := c.compareLog(ctx, log, opts); err != nil {
		return Report{}, err
	}
	return c.report(kept, outside, begun), nil
}

// openFor parses a signed checkpoint. It verifies the signature unless key is nil.
func openFor(signed []byte, key ed25519.PublicKey) (Checkpoint, error) {
	if key != nil {
		return OpenCheckpoint(signed, key)
	}
	k, _, err := parseEntry(Kept{Signed: signed}.entry(), nil)
	return k.Checkpoint, err
}

func (c *comparer) report(kept []Kept, outside []Checkpoint, begun time.Time) Report {
	root := c.live.root()
	r := Report{
		Events: c.live.size, Root: root.String(), TreeSize: c.tiles.edge.size,
		Checkpoints: int64(len(kept)), Outside: []Compared{}, Found: []Finding{}, Restores: []Restore{},
		Horizon: c.horizon, Findings: c.found.count, Seconds: time.Since(begun).Seconds(),
	}
	r.Found = append(r.Found, c.found.kept...)
	for _, o := range outside {
		r.Outside = append(r.Outside, Compared{Origin: o.Origin, Size: o.Size, Root: o.Root.String()})
	}
	for _, m := range c.checks {
		switch {
		case m.outside >= 0:
			r.Outside[m.outside].Matches = m.matches
			r.Outside[m.outside].Dropped = m.skipped
		case m.matches:
			r.Matched++
			r.Signed = m.checkpoint.Size
		}
	}
	if r.Seconds > 0 {
		r.EventsPerS = float64(r.Events) / r.Seconds
	}
	return r
}

// ReadCheckpoints returns the checkpoints stored in dir, oldest first. If server is nil, signatures
// are not checked.
func ReadCheckpoints(dir string, server ed25519.PublicKey) ([]Kept, error) {
	d, err := openDisk(dir, false)
	if err != nil {
		return nil, err
	}
	current, _, err := currentTree(d)
	if err != nil {
		return nil, err
	}
	kept, _, err := readKept(current, server)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return kept, err
}
