package orchestrator

import (
	"net/http"
	"strings"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/mesh"
)

// A routeTable holds handlers by their patterns for an http.ServeMux.
type routeTable map[string]http.Handler

// routes returns all routes of the listen address. The worker gateway and the API bound their own requests. Every
// other route gets limits of its own, so that anonymous clients who exhaust one route do not close the others.
func (o *Orchestrator) routes() (routeTable, error) {
	routes, err := o.pageRoutes()
	if err != nil {
		return nil, err
	}
	o.addForwardedCalls(routes)
	for pattern, handler := range routes {
		routes[pattern] = o.api.Limit(handler)
	}
	routes["GET /ws/worker"] = o.gateway
	for _, pattern := range operator.Paths() {
		switch {
		case routes[pattern] != nil:
		case strings.HasPrefix(pattern, "GET /blob/"):
			routes[pattern] = shareBlobs(o.cfg.Door.Origins, o.gateway.WatchDownloads(o.api))
		case strings.HasPrefix(pattern, "GET "+mirror.Path):
			routes[pattern] = o.gateway.WatchDownloads(o.api)
		default:
			routes[pattern] = o.api
		}
	}
	return routes, nil
}

// pageRoutes returns the routes that belong neither to the API nor to the worker gateway.
func (o *Orchestrator) pageRoutes() (routeTable, error) {
	var proofs, dashboard http.Handler
	if o.cfg.lean() {
		proofs = o.cluster.forwardPages()
		dashboard = proofs
	} else {
		proofs = o.api.Local(withholdChecks(o.views.tree, o.storage.log))
		dashboard = o.dashboard
	}
	routes := routeTable{
		"GET " + pay.Path: o.termsHandler(),
		"GET /metrics":    o.api.Protect(o.metrics),
		"GET /checkpoint": proofs,
		"GET /tile/":      proofs,
		"GET /proof/":     proofs,
		"/":               dashboard,
	}
	// These routes of the dashboard need no token, and must not share the limits of its pages.
	for _, pattern := range []string{"/{$}", "/login", "/logout", "/theme", "/static/"} {
		routes[pattern] = dashboard
	}
	if o.ledger.node != nil {
		routes["GET "+mesh.BootstrapPath] = o.api.Local(o.ledger.node.Mesh().BootstrapHandler())
		routes["GET "+offer.Path] = newDirectoryHandler(&o.ledger)
	}
	o.addContributions(routes)
	if o.cfg.NoBrowsers {
		return routes, nil
	}
	return routes, o.addJoinPage(routes)
}
