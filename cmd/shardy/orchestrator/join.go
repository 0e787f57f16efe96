package orchestrator

import (
	"net/http"

	"github.com/shardy-network/orchestrator/gateway/browser"
	"github.com/shardy-network/orchestrator/projections/dashboard"
)

// serveJoinPage registers the page that turns a browser tab into a worker.
func (o *Orchestrator) serveJoinPage(mux *http.ServeMux) error {
	style, mark := dashboard.Look()
	page, err := browser.New(browser.Config{
		Style:               style,
		Mark:                mark,
		OperatorName:        o.cfg.Door.OperatorName,
		OperatorDescription: o.cfg.Door.OperatorDescription,
		HasLeaderboard:      o.hasLeaderboard,
		Mirrors:             o.cfg.Door.Mirrors,
	})
	if err != nil {
		return err
	}
	mux.Handle("GET "+browser.Path, page)
	mux.Handle("GET "+browser.Path+"/", page)
	return nil
}
