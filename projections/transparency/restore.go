package transparency

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// restorePrefix begins the last element of a restored log's origin, which is also the name of the
// subdirectory with its tree.
const restorePrefix = "restore-"

func restoreName(id []byte) string { return restorePrefix + hex.EncodeToString(id) }

// RestoredOrigin returns the origin of a log after the restore with the given ID.
func RestoredOrigin(server ed25519.PublicKey, id []byte) string {
	return Origin(server) + "/" + restoreName(id)
}

// IsRestoredOrigin reports whether origin is a result of RestoredOrigin.
func IsRestoredOrigin(origin string) bool { return strings.Contains(origin, "/"+restorePrefix) }

// A Restore is a point at which the log continues from a backup. Its JSON form is a documented contract.
type Restore struct {
	At     time.Time `json:"at"`
	By     string    `json:"by"`
	Reason string    `json:"reason"`
	Backup string    `json:"backup"`
	Kept   int64     `json:"kept"`   // number of leaves that precede the restore
	Root   string    `json:"root"`   // root of those leaves, base64
	Origin string    `json:"origin"` // of the checkpoints since the restore
	// Published is the size of the largest checkpoint that was known at the restore and does not match the
	// log, or 0.
	Published int64 `json:"published"`

	name   string // see restoreName
	signed []byte // the checkpoint of the kept leaves
}

// OpenRestore returns the restore that a fact records. It verifies the signature unless server is nil.
func OpenRestore(f *eventv1.DeploymentRestored, server ed25519.PublicKey) (Restore, error) {
	c, err := openFor(f.Checkpoint, server)
	if err != nil {
		return Restore{}, err
	}
	name := restoreName(f.Id)
	if !strings.HasSuffix(c.Origin, "/"+name) {
		return Restore{}, fmt.Errorf("%w: its origin does not end in the ID of the restore", ErrCheckpoint)
	}
	return Restore{
		At: time.UnixMicro(f.AtUs).UTC(), By: f.By, Reason: f.Reason, Backup: f.Backup, Kept: c.Size, Root: c.Root.String(),
		Origin: c.Origin, Published: int64(min(f.PublishedSize, MaxSize)), name: name, signed: f.Checkpoint,
	}, nil
}

// String describes the restore in one line.
func (r Restore) String() string {
	loss := "any later ones were lost"
	if r.Published > r.Kept {
		loss = "a published checkpoint covers " + phrase.Count(r.Published-r.Kept, "lost event")
	} else if r.Published > 0 {
		loss = fmt.Sprintf("they differ from a published checkpoint of %d", r.Published)
	}
	return fmt.Sprintf("%s: the first %d events were kept, and %s", r.when(), r.Kept, loss)
}

func (r Restore) when() string { return fmt.Sprintf("at %s by %s", r.At.Format(time.RFC3339), r.By) }

// Restores returns the restores that a log records, oldest first. It leaves out and counts those that the
// server has not signed, because otherwise whoever can write to the log could make the tree start again.
// If server is nil, signatures are not checked.
func Restores(ctx context.Context, log Log, server ed25519.PublicKey) (all []Restore, unsigned int, _ error) {
	for e, err := range logread.Optional(log, actors.RestoresAddress.Stream()).Entries(ctx, events.Span{}) {
		if err != nil {
			return nil, 0, fmt.Errorf("read the restores of the log: %w", err)
		}
		// A malformed record has no fact, and counts as unsigned.
		if f, ok := e.Fact.(*eventv1.DeploymentRestored); ok {
			if restore, err := OpenRestore(f, server); err == nil {
				all = append(all, restore)
				continue
			}
		}
		unsigned++
	}
	return all, unsigned, nil
}

// followRestore gives the tree the origin and the storage of the log's last restore, and returns the
// checkpoint of that restore. It returns nil if the log was never restored.
func (t *Tree) followRestore(ctx context.Context) ([]byte, error) {
	if !t.opts.OwnStreams {
		return nil, nil
	}
	var server ed25519.PublicKey
	if t.key != nil {
		server = t.key.Public().(ed25519.PublicKey)
	}
	all, _, err := Restores(ctx, t.whole, server)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	last := all[len(all)-1]
	t.dir = subdirectory{storage: t.dir, prefix: last.name + "/"}
	t.opts.Origin = last.Origin
	t.restoredSize = last.Kept
	// No earlier release has signed under this origin, so the tree never needs a second one.
	t.log = ownLog{t.whole}
	t.scope = scopeOwn
	t.watch.copiedAt = math.MaxUint64
	return last.signed, nil
}

// lostIn returns a finding if a restore explains why the log cannot match a checkpoint.
func lostIn(all []Restore, c Checkpoint) (Finding, bool) {
	next := 1 + slices.IndexFunc(all, func(r Restore) bool { return r.Origin == c.Origin })
	switch {
	case next == 0 && IsRestoredOrigin(c.Origin):
		return newFinding(Lost, 0, c.Size, nil,
			"the checkpoint was signed after a restore that this log does not contain; the log was last restored %s",
			all[len(all)-1].when()), true
	case next < len(all) && c.Size > all[next].Kept:
		r := all[next]
		return newFinding(Lost, r.Kept, c.Size-r.Kept, nil,
			"the checkpoint covers the leaves %d to %d, which were lost in the restore %s",
			r.Kept, c.Size-1, r.when()), true
	}
	return Finding{}, false
}

// verifyRestored is verifyOwn for a log that may have been restored. It uses the tree of the last restore,
// and also compares the log with the checkpoint of each restore.
func verifyRestored(ctx context.Context, log Log, dir storage, opts VerifyOptions) (Report, error) {
	all, unsigned, err := Restores(ctx, log, opts.Key)
	if err != nil && !errors.Is(err, events.ErrCorrupt) { // The comparison reports a corrupt log.
		return Report{}, err
	}
	rest, lost := opts, map[int]Compared{}
	var found []Finding
	if unsigned > 0 {
		found = append(found,
			newFinding(Signature, 0, 0, nil, "the log records restores that this key has not signed: %d", unsigned))
	}
	if len(all) > 0 {
		dir = subdirectory{storage: dir, prefix: all[len(all)-1].name + "/"}
		rest.Outside = nil
		for i, signed := range opts.Outside {
			c, err := openFor(signed, opts.Key)
			if f, ok := lostIn(all, c); ok && err == nil {
				found, lost[i] = append(found, f), Compared{Origin: c.Origin, Size: c.Size, Root: c.Root.String(), Lost: true}
			} else {
				rest.Outside = append(rest.Outside, signed)
			}
		}
		for _, r := range all {
			rest.Outside = append(rest.Outside, r.signed)
		}
	}
	r, err := verifyOwn(ctx, log, dir, rest)
	if err != nil {
		return Report{}, err
	}
	r.Outside = r.Outside[:len(r.Outside)-len(all)]
	for i := range opts.Outside {
		if c, ok := lost[i]; ok {
			r.Outside = slices.Insert(r.Outside, i, c)
		}
	}
	r.Restores = append(r.Restores, all...)
	r.Findings += int64(len(found))
	r.Found = append(r.Found, found...)
	return r, nil
}
