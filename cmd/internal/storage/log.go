package storage

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var (
	identityAddress = actors.Address{Room: actors.DeploymentType, ID: "identity"}
	membersAddress  = actors.Address{Room: actors.ClusterType, ID: cluster.ID}
	policyAddress   = actors.Address{Room: actors.PolicyType, ID: policy.ID}
)

// NewGuard returns a guard that detects when a remote log is replaced by an empty, different or
// older one. The guard remembers only events of entity streams, because only a drop removes those.
func NewGuard() *kurrent.Guard {
	return kurrent.NewGuardFunc(func(stream, eventType string) bool {
		return !strings.HasPrefix(eventType, "$") && rooms.Owns(stream)
	})
}

// RefusePlainDrops returns an error for a local log from which history was dropped through `log serve --plain`. Only a
// client of such a server can read the gaps and the base.
func RefusePlainDrops(ctx context.Context, log events.Log) error {
	dropped, err := logread.Optional(log, kurrent.DropJournal).Exists(ctx)
	if dropped {
		return fmt.Errorf("%w: history was dropped from the log through `shardy log serve --plain`; serve it in that way, "+
			"and move the deployment with `shardy log copy --from` if you need another log", events.ErrUnsupported)
	}
	return err
}

// Identified reports whether a log contains a deployment identity.
func Identified(ctx context.Context, log events.Log) (bool, error) {
	id, _, err := readIdentity(ctx, log)
	return !id.isZero(), err
}

// Identity returns a log's deployment identity in hexadecimal, or "" if it has none.
func Identity(ctx context.Context, log events.Log) (string, error) {
	id, _, err := readIdentity(ctx, log)
	if id.isZero() {
		return "", err
	}
	return id.String(), nil
}

// readIdentity returns a log's identity and the event that holds it, or zero values.
func readIdentity(ctx context.Context, log events.Log) (ID, events.Bookmark, error) {
	r, found, err := logread.Optional(log, identityAddress.Stream()).First(ctx)
	if !found {
		return ID{}, events.Bookmark{}, err
	}
	fact, err := events.Decode(r)
	if f, ok := fact.(*eventv1.DeploymentIdentified); err == nil && ok && len(f.Id) == len(ID{}) {
		return ID(f.Id), r.Bookmark(r.Stream, r.Rev), nil
	}
	return ID{}, events.Bookmark{}, fmt.Errorf("%w: the stream %s does not begin with an identity",
		events.ErrMalformed, r.Stream)
}

// appendIdentity gives a log its identity, or fails with events.ErrConflict if it has one.
func appendIdentity(ctx context.Context, log events.Log, id ID) error {
	command := &eventv1.Command{
		AtUs: time.Now().UnixMicro(),
		Kind: &eventv1.Command_IdentifyDeployment{IdentifyDeployment: &eventv1.IdentifyDeployment{Id: id[:]}},
	}
	if err := appendDecision(ctx, log, identityAddress, events.Absent, id[:], command); err != nil {
		return fmt.Errorf("write the deployment identity: %w", err)
	}
	return nil
}

// appendDecision appends the events that catalog.DecideForDeployment returns.
func appendDecision(
	ctx context.Context, log events.Log, to actors.Address, want events.Expect, unique []byte, command *eventv1.Command,
) error {
	drafts, err := catalog.DecideForDeployment(to, unique, command)
	if err != nil {
		return err
	}
	_, err = log.Append(ctx, to.Stream(), want, drafts...)
	return err
}

// LastEvent returns the newest event of any entity stream, ignoring streams that other programs
// wrote. It returns the zero record if there is no such event after the given position.
func LastEvent(ctx context.Context, log events.Log, after events.Position) (events.Record, error) {
	back, ok := log.(events.Backward)
	if !ok {
		return events.Record{}, fmt.Errorf("read the log backwards: %w", events.ErrUnsupported)
	}
	for r, err := range back.ReadAllBack(ctx, math.MaxInt64, events.Filter{}) {
		if err != nil || r.Pos <= after {
			return events.Record{}, err
		}
		if rooms.Owns(r.Stream) {
			return r, nil
		}
	}
	return events.Record{}, nil
}
