package logcopy

import (
	"context"
	"errors"
	"log/slog"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/events"
)

// probeNode is the name under which a copy appears in the member list while it tests the members.
const probeNode = "log-copy"

// probeTimeout is enough to find that the largest cluster is dead.
const probeTimeout = 2 * cluster.MaxMembers * cluster.Answer

func newProbe(s Side) *membership.Membership {
	return membership.New(membership.Config{Log: s.Log, Node: probeNode, Logger: slog.New(slog.DiscardHandler)})
}

// members returns the nodes in a log's member list, which may include processes that were killed.
func (c *copier) members(ctx context.Context, s Side) (nodes []string, err error) {
	err = c.retry(ctx, func() error {
		list, err := newProbe(s).Read(ctx)
		nodes = nil
		for _, m := range list.Members {
			nodes = append(nodes, m.Node)
		}
		return err
	})
	return nodes, err
}

// refuseLiveMembers tests the source's members as a starting orchestrator does, which also removes
// those that are dead from the list.
func (c *copier) refuseLiveMembers(ctx context.Context) error {
	nodes, err := c.members(ctx, c.Source)
	if err != nil || len(nodes) == 0 {
		return err
	}
	// Join itself would wait out an outage of any length.
	ctx, cancel := context.WithTimeoutCause(ctx, c.OutageTimeout+probeTimeout, events.ErrUnavailable)
	defer cancel()
	probe := newProbe(c.Source)
	switch err := probe.Join(ctx); {
	case errors.Is(err, membership.ErrOccupied):
		return refuse("%s is in use. Stop the orchestrators %q, and run the command again", c.Source.Name, nodes)
	case err != nil:
		return err
	}
	return probe.Close()
}
