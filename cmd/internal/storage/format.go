package storage

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"math"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// formatFile holds the format of a data directory.
const formatFile = "format.json"

var errNewer = errors.New("a newer release of Shardy has used this deployment")

// A format states what a release must know to use a deployment. One that skipped a fact could, for example, accept a
// token that has been revoked.
type format struct {
	Rules uint32   `json:"rules"`
	Facts []string `json:"facts"`
}

// refusal returns an error unless this release knows the format. where names the place that has it.
func (f format) refusal(where string) error {
	const remedy = "Run that release or a later one. To go back, restore a backup from before the upgrade " +
		"into a new data directory"
	if f.Rules > actors.Rules {
		return fmt.Errorf("%w: %s has rules version %d, and this release knows versions up to %d. %s",
			errNewer, where, f.Rules, actors.Rules, remedy)
	}
	for _, name := range f.Facts {
		if _, err := events.NewFact(name); err != nil {
			return fmt.Errorf("%w: %s has the fact %.80q, which this release does not know. %s",
				errNewer, where, name, remedy)
		}
	}
	return nil
}

// RefuseNewerDir returns an error if a release with rules or facts that this one lacks has used a data directory.
func RefuseNewerDir(dir string) error {
	if dir == "" {
		return nil
	}
	name := filepath.Join(dir, formatFile)
	data, err := written.File(name, MaxFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var f format
	if err := json.Unmarshal(data, &f); err != nil {
		return fmt.Errorf("%s is damaged: %v. Remove it, unless a newer release has used this directory", name, err)
	}
	return f.refusal("the data directory " + dir)
}

// RecordFormat makes earlier releases refuse a data directory that RefuseNewerDir has accepted.
func RecordFormat(dir string) error {
	if dir == "" {
		return nil
	}
	name := filepath.Join(dir, formatFile)
	own := format{Rules: actors.Rules, Facts: slices.Sorted(slices.Values(events.Types()))}
	data, _ := json.Marshal(own) // cannot fail
	// A restart must not need free space.
	if old, err := written.File(name, MaxFileBytes); err == nil && bytes.Equal(old, data) {
		return nil
	}
	return durable.Replace(name, data)
}

// refuseNewerLog returns an error if the latest events of a log have rules or facts that this release lacks. That
// covers a remote or restored log, of which the data directory knows nothing. Earlier events need no check, because no
// release appends after those that it refuses. Other applications may have, so the last change of the members
// counts too.
func refuseNewerLog(ctx context.Context, log events.Log) error {
	members := logread.Optional(log, membersAddress.Stream())
	err := refuseNewerEvents(members.Records(ctx, events.Span{Back: true, Limit: 1}))
	if back, ok := log.(events.Backward); ok && err == nil {
		return refuseNewerEvents(back.ReadAllBack(ctx, math.MaxInt64, allEvents))
	}
	return err
}

func refuseNewerEvents(records iter.Seq2[events.Record, error]) error {
	n := 0
	for r, err := range records {
		if n == sampleEvents || errors.Is(err, events.ErrCorrupt) {
			break
		}
		if err != nil {
			return fmt.Errorf("read the latest events: %w", err)
		}
		n++
		if err := formatOf(r).refusal("the event log"); err != nil {
			return err
		}
	}
	return nil
}

// formatOf returns the zero format for a record that no release of Shardy has decided.
func formatOf(r events.Record) format {
	envelope, err := events.DecodeEnvelope(r)
	if err != nil || envelope.Rules == 0 || !rooms.Owns(r.Stream) {
		return format{}
	}
	return format{Rules: envelope.Rules, Facts: []string{r.Type}}
}

// refuseNewer checks both the data directory and the log.
func (s Stores) refuseNewer(ctx context.Context) error {
	if err := RefuseNewerDir(s.Dir); err != nil {
		return err
	}
	return refuseNewerLog(ctx, s.Log)
}
