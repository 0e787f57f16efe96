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
var ledgerServices = []string{"/" + op.LedgerServiceName + "/", "/" + op.MeshServiceName + "/"}

// These services, calls and pages can be served only by a full node, which is a member that keeps
// the read model and the log's Merkle tree.
var (
	fullNodeServices = []string{"/" + op.DeadLetterServiceName + "/", "/" + op.AuditServiceName + "/"}
	fullNodeCalls    = []string{
		op.JobServiceListJobsProcedure, op.PipelineServiceListPipelinesProcedure, op.WorkerServiceListWorkersProcedure,
		op.SystemServiceGetStatusProcedure,
	}
	fullNodePages = []string{"GET /checkpoint", "GET /tile/", "GET /proof/", "/"}
)

// forwardToFullNodes registers handlers that forward requests for lists, the dashboard and proofs
// to a member that keeps the read model and the Merkle tree.
func (p *clusterNode) forwardToFullNodes(mux *http.ServeMux, api http.Handler) {
	calls := p.forward(api, p.fullNodeURL)
	for _, path := range fullNodeCalls {
		mux.Handle(path, calls)
	}
	for _, path := range fullNodePages {
		mux.Handle(path, p.forwardPages())
	}
}

// forwardPages returns a handler that forwards requests to a full node, and fails if there is none.
func (p *clusterNode) forwardPages() http.Handler {
	return p.forward(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, operator.ErrNoFullNode.Error(), http.StatusServiceUnavailable)
	}), p.fullNodeURL)
}

// services returns a function that picks the handler for an API service: the local API, or a proxy
// to a member that has the necessary data.
func (o *Orchestrator) services() func(path string) http.Handler {
	if o.cluster == nil {
		return func(string) http.Handler { return o.api }
	}
	ledger := o.cluster.forward(o.api, o.cluster.ledgerURL)
	fullNode := o.cluster.forward(o.api, o.cluster.fullNodeURL)
	return func(path string) http.Handler {
		switch {
		case o.ledger.node == nil && slices.Contains(ledgerServices, path):
			return ledger
		case o.cfg.lean() && slices.Contains(fullNodeServices, path):
			return fullNode
		}
		return o.api
	}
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
	s, me := p.member.List()
	peers := p.member.Peers()
	var found []*url.URL
	for _, m := range s.Members {
		if m.Run == me || !match(m.Seat) || !peers[m.Node].Heard {
			continue
		}
		if u, err := url.Parse(m.Seat.GetApiUrl()); err == nil && u.Host != "" {
			found = append(found, u)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return found[rand.IntN(len(found))]
}
