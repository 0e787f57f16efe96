package orchestrator

import (
	"fmt"

	"github.com/shardy-network/orchestrator/gateway/browser"
	"github.com/shardy-network/orchestrator/gateway/download"
	"github.com/shardy-network/orchestrator/projections/dashboard"
)

// addJoinPage registers the page that turns a browser tab into a worker.
func (o *Orchestrator) addJoinPage(routes routeTable) error {
	style, mark := dashboard.Look()
	page, err := browser.New(browser.Config{
		Style:               style,
		Mark:                mark,
		OperatorName:        o.cfg.Door.OperatorName,
		OperatorDescription: o.cfg.Door.OperatorDescription,
		OperatorSite:        o.cfg.OperatorSite,
		IsPublic:            o.isPublic,
		HasLeaderboard:      o.hasLeaderboard,
		Release:             o.release,
		Mirrors:             o.cfg.Door.Mirrors,
	})
	if err != nil {
		return err
	}
	routes["GET "+browser.Path] = page
	routes["GET "+browser.Path+"/"] = page
	return nil
}

// openRelease returns the workers that the page offers, or nil if it offers none.
func (c Config) openRelease() (*download.WorkerRelease, error) {
	if c.ReleaseDir == "" || c.NoBrowsers {
		return nil, nil
	}
	release, err := download.OpenWorkerRelease(c.ReleaseDir, c.SecureCookies)
	if err != nil {
		return nil, fmt.Errorf("--release-dir: %w", err)
	}
	return release, nil
}
