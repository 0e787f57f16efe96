package tenants

import (
	"bytes"
	"encoding/gob"
	"errors"
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// checkpointFormat MUST change whenever a figure changes its meaning, so that the figures are computed again.
const checkpointFormat = "usage 3"

// A checkpoint is saved in the gob encoding.
type checkpoint struct {
	Days     map[string]map[Day]Counts
	Jobs     map[string]openJob
	Settings [][]byte // TenantChanged facts
}

// Save writes a checkpoint, if the projection has changed.
func (u *Usage) Save() error { return u.file.Save() }

// BaseState returns the state for the base of a log from which history is dropped.
func (u *Usage) BaseState() (logread.State, error) { return u.file.BaseState() }

func (u *Usage) encode() (saved.Anchor, []byte, error) {
	u.mu.Lock()
	anchor := u.anchor
	c, err := u.snapshot()
	u.mu.Unlock()
	var data bytes.Buffer
	if err == nil {
		err = gob.NewEncoder(&data).Encode(c)
	}
	return anchor, data.Bytes(), err
}

// snapshot copies the state. u.mu must be held.
func (u *Usage) snapshot() (*checkpoint, error) {
	c := &checkpoint{Days: map[string]map[Day]Counts{}, Jobs: maps.Clone(u.jobs)}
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

// decode replaces the state by that of a checkpoint.
func (u *Usage) decode(data []byte) error {
	u.clear()
	var c checkpoint
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&c); err != nil {
		return err
	}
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
		if !j.Segment {
			a.open++
		}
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
