package orchestrator

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/browser"
	"github.com/shardy-network/orchestrator/gateway/ownrecord"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func (v *views) openContributions(ctx context.Context, _ events.Position) (_ projections.Projection, err error) {
	path := v.cfg.inDataDir(storage.ContributionsFile)
	v.contributions, err = leaderboard.Open(ctx, path, v.storage.history(), v.cfg.Logger)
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

// isPublic reports whether the project has a page for strangers.
func (o *Orchestrator) isPublic() bool { return o.cfg.Public && !o.policy.requiresInvitation() }

// publicPage returns the project's page, or nil if it has none.
func (o *Orchestrator) publicPage() http.Handler {
	if !o.isPublic() {
		return nil
	}
	return o.fleet
}

// addContributions registers the project's page, the leaderboard and the workers' own records, which need no token.
func (o *Orchestrator) addContributions(routes routeTable) {
	page, records := o.contributionHandlers()
	routes["GET "+ownrecord.Path] = records
	add := func(path, name string, enabled func() bool) {
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !enabled() {
				http.Error(w, "this orchestrator has no public "+name, http.StatusNotFound)
				return
			}
			page.ServeHTTP(w, r)
		})
		routes["GET "+path] = handler
		routes["GET "+path+"/"] = handler
	}
	add(leaderboard.Path, "leaderboard", o.hasLeaderboard)
	add(leaderboard.ProjectPath, "page", o.isPublic)
}

func (o *Orchestrator) newFleetPage() *leaderboard.Page {
	cfg := leaderboard.Config{
		Operator:       o.cfg.Door.OperatorName,
		Description:    o.cfg.Door.OperatorDescription,
		Site:           o.cfg.OperatorSite,
		OffersWorker:   o.release != nil,
		HasLeaderboard: !o.cfg.NoLeaderboard,
		Load:           o.views.fleetFigures,
	}
	cfg.Style, cfg.Mark = dashboard.Look()
	if !o.cfg.NoBrowsers {
		cfg.JoinPath = browser.Path
	}
	if o.cfg.Public {
		cfg.Runs = o.views.publicRuns
	}
	return leaderboard.New(cfg)
}

func (o *Orchestrator) contributionHandlers() (page, records http.Handler) {
	if o.cfg.lean() {
		forward := o.cluster.forwardPages()
		return forward, forward
	}
	self := o.storage.key.Public().(ed25519.PublicKey)
	return o.api.Local(o.fleet), ownrecord.Handler(self, func(ctx context.Context, key []byte) (ownrecord.Record, error) {
		record, err := o.views.recordOf(ctx, key)
		if err != nil {
			return record, err
		}
		if board, err := o.fleet.Board(); err == nil {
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
func (v *views) fleetFigures(ctx context.Context) (leaderboard.Figures, error) {
	head, err := v.storage.log.Head(ctx)
	if err != nil {
		return leaderboard.Figures{}, err
	}
	if err := v.runner.WaitFor(ctx, v.contributions.Name(), head); err != nil {
		return leaderboard.Figures{}, err
	}
	if v.model.Partial() {
		return leaderboard.Figures{}, readmodel.ErrRebuilding
	}
	totals, err := v.model.Totals(ctx)
	if err != nil {
		return leaderboard.Figures{}, err
	}
	figures := leaderboard.Figures{Board: v.contributions.Board()}
	for _, workers := range totals.Workers {
		if workers.State == readmodel.WorkerConnected && workers.Tier > 0 {
			figures.Connected += workers.N
		}
	}
	return figures, nil
}

// examinedRuns is the number of running pipelines, newest first, among which publicRuns chooses.
const examinedRuns = 200

// publicRuns fails during a rebuild, when the read model may list runs that ended long ago as running.
func (v *views) publicRuns(ctx context.Context) ([]leaderboard.Run, error) {
	if v.model.Partial() {
		return nil, readmodel.ErrRebuilding
	}
	rows, _, err := v.model.Pipelines(ctx, readmodel.PipelineQuery{
		Page:   readmodel.Page{Limit: examinedRuns},
		States: []operatorv1.PipelineState{operatorv1.PipelineState_PIPELINE_STATE_RUNNING},
	})
	return leaderboard.PublicRuns(rows), err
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
