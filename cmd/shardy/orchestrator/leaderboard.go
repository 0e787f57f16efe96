package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/deployment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/browser"
	"github.com/shardy-network/orchestrator/gateway/x/fleetpage"
	"github.com/shardy-network/orchestrator/gateway/x/ownrecord"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/x/contributions"
)

func (v *views) openContributions(ctx context.Context, _ events.Position) (_ projections.Projection, err error) {
	path := v.cfg.inDataDir(deployment.ContributionsFile)
	v.contributions, err = contributions.Open(ctx, path, v.storage.history(), v.cfg.Logger)
	if err != nil {
		return nil, fmt.Errorf("contributions: %w", err)
	}
	v.closers.add(v.contributions.Save)
	return v.contributions, nil
}

// hasLeaderboard reports whether the fleet's figures are public. Those of a fleet that needs an invitation are not.
func (o *Orchestrator) hasLeaderboard() bool {
	return !o.cfg.NoLeaderboard && !o.policy.requiresInvitation()
}

// addContributions registers the leaderboard and the workers' own records, which need no token.
func (o *Orchestrator) addContributions(routes routeTable) {
	page, records := o.contributionHandlers()
	routes["GET "+ownrecord.Path] = records
	ifPublic := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !o.hasLeaderboard() {
			http.Error(w, "this orchestrator has no public leaderboard", http.StatusNotFound)
			return
		}
		page.ServeHTTP(w, r)
	})
	routes["GET "+fleetpage.Path] = ifPublic
	routes["GET "+fleetpage.Path+"/"] = ifPublic
}

func (o *Orchestrator) contributionHandlers() (page, records http.Handler) {
	if o.cfg.lean() {
		forward := o.cluster.forwardPages()
		return forward, forward
	}
	cfg := fleetpage.Config{Load: o.views.fleetFigures}
	cfg.Style, cfg.Mark = dashboard.Look()
	if !o.cfg.NoBrowsers {
		cfg.JoinPath = browser.Path
	}
	fleet := fleetpage.New(cfg)
	return o.api.Local(fleet), ownrecord.Handler(func(ctx context.Context, key []byte) (ownrecord.Record, error) {
		record, err := o.views.recordOf(ctx, key)
		if err != nil {
			return record, err
		}
		if board, err := fleet.Board(); err == nil {
			record.Contribution = new(ownrecord.Contribution(board.Row(key)))
			if !o.hasLeaderboard() {
				record.Contribution.Rank = 0
			}
		}
		return record, nil
	})
}

// fleetFigures waits until the counts reflect the whole log. Earlier ones could show a withdrawn name or a wrong
// result.
func (v *views) fleetFigures(ctx context.Context) (fleetpage.Figures, error) {
	head, err := v.storage.log.Head(ctx)
	if err != nil {
		return fleetpage.Figures{}, err
	}
	if err := v.runner.WaitFor(ctx, v.contributions.Name(), head); err != nil {
		return fleetpage.Figures{}, err
	}
	if v.model.Partial() {
		return fleetpage.Figures{}, readmodel.ErrRebuilding
	}
	totals, err := v.model.Totals(ctx)
	if err != nil {
		return fleetpage.Figures{}, err
	}
	figures := fleetpage.Figures{
		Operator:    v.cfg.Door.OperatorName,
		Description: v.cfg.Door.OperatorDescription,
		Board:       v.contributions.Board(),
	}
	for _, workers := range totals.Workers {
		if workers.State == readmodel.WorkerConnected && workers.Tier > 0 {
			figures.Connected += workers.N
		}
	}
	return figures, nil
}

// recordOf returns the part of a worker's track record that the worker itself may see.
func (v *views) recordOf(ctx context.Context, key []byte) (ownrecord.Record, error) {
	w, err := v.model.Worker(ctx, key)
	if errors.Is(err, readmodel.ErrNotFound) {
		return ownrecord.Record{}, ownrecord.ErrUnknown
	}
	if err != nil {
		return ownrecord.Record{}, err
	}
	// Agreed and Contradicted include the ringers. Any use of their separate counts would identify them.
	t := w.Record
	return ownrecord.Record{
		Agreed:       t.GetAgreed(),
		Contradicted: t.GetContradicted(),
		Refused:      t.GetRejected(),
		Lost:         t.GetTimedOut() + t.GetDropped() + t.GetFailed(),
		State:        string(w.State),
		Tier:         w.Tier,
	}, nil
}
