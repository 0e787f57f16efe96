package orchestrator

import (
	"context"
	"errors"
	"net/http"

	"github.com/shardy-network/orchestrator/gateway/browser"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// serveJoinPage registers the page that turns a browser tab into a worker.
func (o *Orchestrator) serveJoinPage(mux *http.ServeMux) error {
	style, mark := dashboard.Look()
	page, err := browser.New(browser.Config{
		Style:   style,
		Mark:    mark,
		Record:  o.views.recordOf,
		Mirrors: o.cfg.Door.Mirrors,
	})
	if err != nil {
		return err
	}
	mux.Handle("GET "+browser.Path, page)
	mux.Handle("GET "+browser.Path+"/", page)
	if o.cfg.lean() {
		mux.Handle("GET "+browser.RecordPath, o.cluster.forward(page, o.cluster.fullNodeURL))
	}
	return nil
}

// recordOf returns the part of a worker's track record that the worker itself may see.
func (v *views) recordOf(ctx context.Context, key []byte) (browser.Record, error) {
	if v.cfg.lean() {
		return browser.Record{}, browser.ErrUnknown
	}
	w, err := v.model.Worker(ctx, key)
	if errors.Is(err, readmodel.ErrNotFound) {
		return browser.Record{}, errors.Join(browser.ErrUnknown, err)
	}
	if err != nil {
		return browser.Record{}, err
	}
	t := w.Record
	return browser.Record{
		Agreed: t.GetAgreed() + t.GetRingersPassed(), Contradicted: t.GetContradicted() + t.GetRingersFailed(),
		Refused: t.GetRejected(), Lost: t.GetTimedOut() + t.GetDropped() + t.GetFailed(),
	}, nil
}
