package host

import (
	"context"
	"slices"

	"github.com/shardy-network/orchestrator/events"
)

// A mode says how the host writes to its log and whether it shares the log's work with other processes. The package
// comment describes the modes.
type mode uint8

const (
	modeAppendAhead   mode = iota // a single process on a log that implements events.Ahead
	modeSynchronous               // a single process on any other log
	modeFenced                    // a single process whose appends fail after another process has taken over
	modeCluster                   // a cluster member on a log that cannot fence
	modeFencedCluster             // a cluster member whose appends to a shard fail after the shard has moved
	modePipelined                 // like modeFencedCluster, on a log that implements events.Chainer
)

// mode returns the mode that the configuration selects.
func (c Config) mode() mode {
	_, ahead := c.Log.(events.Ahead)
	_, chains := c.Fence.(events.Chainer)
	switch {
	case c.Cluster != nil && chains:
		return modePipelined
	case c.Cluster != nil && c.Fence != nil:
		return modeFencedCluster
	case c.Cluster != nil:
		return modeCluster
	case c.Fence != nil:
		return modeFenced
	case ahead:
		return modeAppendAhead
	}
	return modeSynchronous
}

// runsAhead reports whether most appends return before their facts are durable.
func (m mode) runsAhead() bool { return m == modeAppendAhead || m == modePipelined }

// waitsForSync reports whether a call of AppendAhead blocks until the facts are durable. In modePipelined, the appends that
// run ahead go to a chain instead.
func (m mode) waitsForSync() bool { return m != modeAppendAhead }

// fenced reports whether appends are conditional on this process still owning the shard.
func (m mode) fenced() bool { return m == modeFenced || m == modeFencedCluster || m == modePipelined }

// clustered reports whether other processes own some of the shards.
func (m mode) clustered() bool {
	return m == modeCluster || m == modeFencedCluster || m == modePipelined
}

// aheadLog returns the log as an events.Ahead, without a fence.
func (m mode) aheadLog(log events.Log) events.Ahead {
	if m.waitsForSync() {
		return synchronousLog(log.Append)
	}
	return log.(events.Ahead)
}

// synchronousLog adapts a blocking append to events.Ahead, so that entities have one code path in all modes. It never
// runs ahead: the events are durable before AppendAhead returns.
type synchronousLog func(ctx context.Context, stream string, want events.Expect, drafts ...events.Draft) (events.Appended, error)

func (write synchronousLog) AppendAhead(
	ctx context.Context, stream string, want events.Expect, synced func(error), drafts ...events.Draft,
) (events.Appended, error) {
	at, err := write(ctx, stream, want, cloneDrafts(drafts)...)
	if err == nil {
		synced(nil)
	}
	return at, err
}

func (synchronousLog) Synced(context.Context) error               { return nil }
func (synchronousLog) StreamSynced(context.Context, string) error { return nil }

// cloneDrafts returns a deep copy. The caller of AppendAhead reuses its drafts, whereas Append may keep them: a remote
// log can still be sending them after the call has timed out.
func cloneDrafts(drafts []events.Draft) []events.Draft {
	size := 0
	for _, d := range drafts {
		size += len(d.Data) + len(d.Meta)
	}
	buf := make([]byte, 0, size)
	clone := func(b []byte) []byte {
		buf = append(buf, b...)
		return slices.Clip(buf[len(buf)-len(b):])
	}
	clones := slices.Clone(drafts)
	for i, d := range drafts {
		clones[i].Data, clones[i].Meta = clone(d.Data), clone(d.Meta)
	}
	return clones
}
