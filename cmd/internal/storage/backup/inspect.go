package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// Summary describes a complete backup.
type Summary struct {
	Number    int64     `json:"number"`
	Time      time.Time `json:"time"`
	Events    int64     `json:"events"`
	Root      string    `json:"root"` // their Merkle root, in base64
	NewEvents int64     `json:"new_events"`
	Bytes     int64     `json:"bytes"`   // written since the previous backup
	Missing   int64     `json:"missing"` // blobs that it lacks although they were not deleted
	// Dropped is the part of Events that the log had dropped before they were copied. The backup has only their hashes.
	Dropped int64 `json:"dropped,omitempty"`
	// Chain is the ID of the ledger's chain, or empty if the backup has none.
	Chain       string `json:"chain"`
	ChainHeight uint64 `json:"chain_height"`
}

func summarise(m *manifest) Summary {
	part := cmp.Or(m.Chain, new(chainPart))
	return Summary{
		Chain: part.ID, ChainHeight: part.restorable(),
		Number: m.Number, Time: m.Time, Events: m.Tree.Size, Root: m.Tree.Root().String(),
		NewEvents: m.Complete.NewEvents, Bytes: m.Complete.Bytes, Missing: m.Complete.Missing, Dropped: m.Series.Dropped,
	}
}

// maxListed is the number of hashes or damaged files that a result names.
const maxListed = 20

func firstHashes[V any](set map[[32]byte]V) []string {
	sums := slices.SortedFunc(maps.Keys(set), func(a, b [32]byte) int { return bytes.Compare(a[:], b[:]) })
	hashes := []string{}
	for _, sum := range sums[:min(len(sums), maxListed)] {
		hashes = append(hashes, hex.EncodeToString(sum[:]))
	}
	return hashes
}

// List returns the complete backups in a destination, oldest first.
func List(ctx context.Context, at string) (all []Summary, err error) {
	a, err := openArchive(ctx, at)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, a.Close()) }()
	c, err := a.readAll(ctx)
	for _, m := range c.manifests {
		if m.Complete != nil {
			all = append(all, summarise(m))
		}
	}
	return all, err
}

// A Report is the result of Verify. The summary is that of the latest backup.
type Report struct {
	Summary
	Deployment string `json:"deployment"`
	Blobs      int64  `json:"blobs"`
	BlobBytes  int64  `json:"blob_bytes"`
	// Signed is the size of the signed checkpoint that the events match, or 0.
	Signed int64 `json:"signed"`
	// KeysChecked is false for encrypted keys without their passphrase. The checkpoint's signature is then not
	// checked either.
	KeysChecked bool `json:"keys_checked"`
	// KeysUnchanged is set if such keys match the hash that the backup has of their file.
	KeysUnchanged bool     `json:"keys_unchanged"`
	Damaged       int64    `json:"damaged"`
	Damage        []string `json:"damage"` // describes the first of the damaged files
	// ChainDamage is what a restore would report as Restored.ChainDamage. Damaged does not count the files that a
	// run has already reported as beyond repair, so that they do not hide new damage.
	ChainDamage string `json:"chain_damage"`
}

// count adds err to the report if it describes damage, and otherwise returns it.
func (r *Report) count(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	if r.Damaged++; len(r.Damage) < maxListed {
		r.Damage = append(r.Damage, damageText(err))
	}
	return nil
}

// Verify reads everything that a restore of the latest backup, or the next run, needs. An error means that it
// could not finish; damage is in the report.
func Verify(ctx context.Context, at, passphrase string) (r Report, err error) {
	a, err := openArchive(ctx, at)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, a.Close()) }()
	r.Deployment, r.Damage = a.header.Deployment, []string{}
	c, err := a.readAll(ctx)
	latest := c.backup(0)
	if latest == nil {
		return r, cmp.Or(err, a.noBackup(0))
	}
	if err := r.count(err); err != nil {
		return r, err
	}
	r.Summary = summarise(latest)
	head, err := a.verifyKeys(ctx, latest, passphrase, &r)
	if err := r.count(err); err != nil {
		return r, err
	}
	if err := r.count(a.verifyEvents(ctx, c, latest, head, &r)); err != nil {
		return r, err
	}
	// A restore takes the chain even if an earlier release has made the latest backup.
	if err := a.verifyChain(ctx, c.copiesFor(latest), &r); err != nil {
		return r, err
	}
	for m := range c.all {
		_, err := a.readItems(ctx, m.Journal)
		if err := r.count(err); err != nil {
			return r, err
		}
		for _, g := range m.Content {
			if err := a.verifyGroup(ctx, &c, g, &r); err != nil {
				return r, err
			}
		}
	}
	return r, nil
}

func (a *archive) noBackup(number int64) error {
	if number == 0 {
		return fmt.Errorf("%w: no run has completed a backup in %s", ErrNoBackup, a.name)
	}
	return fmt.Errorf("%w: %s has no backup %d; `shardy backup list` shows the numbers", ErrNoBackup, a.name, number)
}

// verifyKeys checks the keys if it can, and returns the backup's checkpoint, or the zero value.
func (a *archive) verifyKeys(ctx context.Context, m *manifest, passphrase string, r *Report) (checkpoint.Head, error) {
	signed := []byte(m.Complete.Checkpoint)
	head, _ := checkpoint.Read(signed) // There may be none.
	encrypted, err := a.encrypted(ctx)
	if err != nil {
		return head, err
	}
	if encrypted && passphrase == "" {
		return head, a.verifySealedKeys(ctx, m, r)
	}
	k, err := a.readKeys(ctx, passphrase)
	if err != nil {
		return head, err
	}
	if _, err := checkpoint.Open(signed, k.public()); err != nil && len(signed) > 0 {
		return head, damaged(manifestName(m.Number), err)
	}
	r.KeysChecked = true
	return head, nil
}

// verifySealedKeys compares the encrypted keys with the backup's hash of them, if it has one.
func (a *archive) verifySealedKeys(ctx context.Context, m *manifest, r *Report) error {
	sealed, err := a.readFile(ctx, encryptedKeysFile, maxKeysBytes)
	if err != nil || m.Complete.Keys == "" {
		return err
	}
	if digest(sealed) != m.Complete.Keys {
		return damaged(encryptedKeysFile, "it has changed since the latest backup; give its passphrase to check it")
	}
	r.KeysUnchanged = true
	return nil
}

func (a *archive) verifyEvents(ctx context.Context, c catalogue, latest *manifest, head checkpoint.Head, r *Report) error {
	history, err := c.history(latest)
	if err != nil {
		return err
	}
	_, err = a.readBase(ctx, c.base(latest))
	if err := r.count(err); err != nil {
		return err
	}
	var tree transparency.Frontier
	compare := func() {
		if tree.Size == head.Size && tree.Root() == head.Root {
			r.Signed = head.Size
		}
	}
	for _, m := range history {
		records, err := a.readEvents(ctx, m)
		for i := 0; i < len(records) && err == nil; i++ {
			if misplaced := tree.AddRecord(&records[i].Record, compare); misplaced != nil {
				err = damaged(m.Events.Name, misplaced)
			}
		}
		if err == nil && tree.Root() != m.Tree.Root() {
			err = damaged(m.Events.Name, "it does not match the root in its manifest")
		}
		if err := r.count(err); err != nil {
			return err
		}
		tree = m.Tree.Clone()
	}
	if r.Signed != head.Size && r.Damaged == 0 {
		return damaged(manifestName(latest.Number), "the events do not match its signed checkpoint")
	}
	return nil
}

func (a *archive) verifyGroup(ctx context.Context, c *catalogue, g group, r *Report) error {
	index, err := a.readIndex(ctx, g)
	if err := r.count(err); err != nil {
		return err
	}
	if g.isLarge() {
		return a.verifyLarge(ctx, c, g, r)
	}
	for i, pack := range g.Packs {
		content, err := a.currentPack(ctx, c, pack)
		if c.replaced[pack.Name] {
			continue
		}
		if err == nil && index != nil && !slices.EqualFunc(content, index[i], func(b events.Blob, sum [32]byte) bool { return b.Sum() == sum }) {
			err = damaged(pack.Name, "it does not match its index")
		}
		if err := r.count(err); err != nil {
			return err
		}
		for _, b := range content {
			r.Blobs, r.BlobBytes = r.Blobs+1, r.BlobBytes+int64(len(b.Data()))
		}
	}
	return nil
}

func (a *archive) readPack(ctx context.Context, pack object) ([]events.Blob, error) {
	items, err := a.readItems(ctx, pack)
	content := make([]events.Blob, len(items))
	for i, item := range items {
		content[i] = events.NewBlob(item)
	}
	return content, err
}
