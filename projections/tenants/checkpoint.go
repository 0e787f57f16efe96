package tenants

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"io/fs"
	"maps"
	"os"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/durable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A checkpoint file consists of checkpointMagic, the SHA-256 of the rest, and a checkpoint in the gob encoding. Change the
// magic whenever a figure changes its meaning, so that the figures are computed again.
const checkpointMagic = "shardyu1"

// saveEvery is the shortest interval between checkpoints.
const saveEvery = 30 * time.Second

// An anchor identifies the last applied event, so that a checkpoint can be matched with its log.
type anchor struct {
	Stream string
	Rev    uint64
	Pos    events.Position
	ID     events.ID
}

type checkpoint struct {
	Anchor   anchor
	Days     map[string]map[Day]Counts
	Jobs     map[string]openJob
	Settings [][]byte // TenantChanged facts
}

// Save writes a checkpoint, if the projection has changed. It must not be called during Apply.
func (u *Usage) Save() error {
	c, err := u.snapshot()
	if c == nil {
		return err
	}
	var body bytes.Buffer
	if err := gob.NewEncoder(&body).Encode(c); err != nil {
		return err
	}
	sum := sha256.Sum256(body.Bytes())
	if err := durable.Replace(u.path, []byte(checkpointMagic), sum[:], body.Bytes()); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.saved = c.Anchor
	return nil
}

// snapshot returns nil if there is nothing to save.
func (u *Usage) snapshot() (*checkpoint, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.savedAt = time.Now(); u.path == "" || u.anchor == u.saved {
		return nil, nil
	}
	c := &checkpoint{Anchor: u.anchor, Days: map[string]map[Day]Counts{}, Jobs: maps.Clone(u.jobs)}
	for name, a := range u.accounts {
		c.Days[name] = maps.Clone(a.days)
	}
	for _, f := range u.settings {
		data, err := proto.Marshal(f)
		if err != nil {
			return nil, err
		}
		c.Settings = append(c.Settings, data)
	}
	return c, nil
}

// load fills the empty projection from its checkpoint, if there is one.
func (u *Usage) load(ctx context.Context) error {
	data, err := os.ReadFile(u.path)
	if u.path == "" || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	data, ok := bytes.CutPrefix(data, []byte(checkpointMagic))
	if !ok || len(data) < sha256.Size || [sha256.Size]byte(data) != sha256.Sum256(data[sha256.Size:]) {
		return errors.New("it is damaged, or has an unknown format")
	}
	var c checkpoint
	if err := gob.NewDecoder(bytes.NewReader(data[sha256.Size:])).Decode(&c); err != nil {
		return err
	}
	for r, err := range u.log.Read(ctx, c.Anchor.Stream, events.Span{From: c.Anchor.Rev, Limit: 1}) {
		if err != nil {
			return err
		}
		if c.Anchor == (anchor{r.Stream, r.Rev, r.Pos, r.ID}) {
			return u.restore(&c)
		}
	}
	return errors.New("it belongs to another log")
}

func (u *Usage) restore(c *checkpoint) error {
	u.at, u.anchor, u.saved = c.Anchor.Pos, c.Anchor, c.Anchor
	for name, days := range c.Days {
		for day, counts := range days {
			u.count(name, int64(day)*dayUs, counts)
		}
	}
	for id, j := range c.Jobs {
		a := u.accounts[j.Tenant]
		if a == nil {
			return errors.New("it has a job without a tenant")
		}
		a.open++
		u.jobs[id] = j
	}
	for _, data := range c.Settings {
		f := new(eventv1.TenantChanged)
		if err := proto.Unmarshal(data, f); err != nil {
			return err
		}
		u.settings[f.Tenant] = f
	}
	return nil
}
