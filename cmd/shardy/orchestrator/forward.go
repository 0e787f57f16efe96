package orchestrator

import (
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"

	"github.com/shardy-network/orchestrator/gateway/operator"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// forwardedHeader marks a request that another member has forwarded. Such a request is not
// forwarded again.
const forwardedHeader = "Shardy-Forwarded-By"

// ledgerServices are the services that only the member with the ledger node can serve.
var ledgerServices = []string{
	"/" + op.LedgerServiceName + "/", "/" + op.MeshServiceName + "/", "/" + op.ChainBackupServiceName + "/",
	"/" + op.VerdictServiceName + "/",
}

// fullNodeCalls are the services and procedures that can be served only by a full node, which is a
// member that keeps the read model and the log's Merkle tree.
var fullNodeCalls = []string{
	"/" + op.DeadLetterServiceName + "/", "/" + op.AuditServiceName + "/",
	op.JobServiceListJobsProcedure, op.PipelineServiceListPipelinesProcedure, op.WorkerServiceListWorkersProcedure,
	op.SystemServiceGetStatusProcedure,
}

// holdingsCalls are the procedures for which a lean member would have to bring its holdings up to date. It serves them
// only while there is no full node.
var holdingsCalls = []string{
	op.ModuleServiceListModulesProcedure, op.DeletionServiceDeleteContentProcedure, op.DeletionServiceListDeletionsProcedure,
	op.DeletionServiceGetDeletionProcedure,
}

// addForwardedCalls registers the calls of the API for which another member has the necessary data.
func (o *Orchestrator) addForwardedCalls(routes routeTable) {
	if o.cluster != nil && o.ledger.node == nil {
		for _, path := range ledgerServices {
			routes[path] = o.cluster.forward(o.api, o.cluster.ledgerURL)
		}
	}
	if o.cfg.lean() {
		for _, path := range slices.Concat(fullNodeCalls, holdingsCalls) {
			routes[path] = o.cluster.forward(o.api, o.cluster.fullNodeURL)
		}
	}
}

// forwardPages returns a handler that forwards requests to a full node, and fails if there is none.
func (p *clusterNode) forwardPages() http.Handler {
	return p.forward(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, operator.ErrNoFullNode.Error(), http.StatusServiceUnavailable)
	}), p.fullNodeURL)
}

// forward returns a handler that proxies requests to the member whose URL the function to returns.
// If that URL is nil, or the request was already forwarded, the handler own serves it locally. The
// caller's token is passed along for the other member to check.
func (p *clusterNode) forward(own http.Handler, to func() *url.URL) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		at := to()
		if at == nil || r.Header.Get(forwardedHeader) != "" {
			own.ServeHTTP(w, r)
			return
		}
		(&httputil.ReverseProxy{
			Transport: p.apiTransport, FlushInterval: -1,
			Rewrite: func(req *httputil.ProxyRequest) {
				req.SetURL(at)
				req.Out.Host = req.In.Host // the dashboard accepts forms only from its own host
				req.Out.Header.Set(forwardedHeader, p.cfg.Node)
			},
			ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
				p.cfg.Logger.Warn("cannot forward a request to a cluster member", "url", at.String(), "error", err)
				http.Error(w, "the cluster member that serves this request is unavailable", http.StatusServiceUnavailable)
			},
		}).ServeHTTP(w, r)
	})
}

// newAPITransport returns the HTTP transport for requests to other members' APIs.
func newAPITransport() *http.Transport {
	var p http.Protocols // gRPC trailers require HTTP/2
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return &http.Transport{Protocols: &p}
}

// ledgerURL returns the API URL of the member that runs the ledger node, or nil if there is none.
func (p *clusterNode) ledgerURL() *url.URL {
	return p.pickPeer(func(m *eventv1.MemberJoined) bool { return m.GetLedger() })
}

// fullNodeURL returns the API URL of another member that keeps the read model and the Merkle tree,
// or nil if there is none.
func (p *clusterNode) fullNodeURL() *url.URL {
	return p.pickPeer(func(m *eventv1.MemberJoined) bool { return !m.GetLean() })
}

// pickPeer returns the API URL of another member, chosen at random among those that match and are
// responsive. It returns nil if there is none.
func (p *clusterNode) pickPeer(match func(*eventv1.MemberJoined) bool) *url.URL {
	var found []*url.URL
	for _, m := range p.responsivePeers(match) {
		if u, err := url.Parse(m.GetApiUrl()); err == nil && u.Host != "" {
			found = append(found, u)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return found[rand.IntN(len(found))]
}

// responsivePeers returns the other members that match, and whose heartbeats arrive.
func (p *clusterNode) responsivePeers(match func(*eventv1.MemberJoined) bool) (found []*eventv1.MemberJoined) {
	s, me := p.member.List()
	peers := p.member.Peers()
	for _, m := range s.Members {
		if m.Run != me && match(m.Seat) && peers[m.Node].Heard {
			found = append(found, m.Seat)
		}
	}
	return found
}
