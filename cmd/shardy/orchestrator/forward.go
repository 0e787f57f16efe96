package orchestrator

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// forwarded marks a call that another process has handed on: it goes no further.
const forwardedHeader = "Shardy-Forwarded-By"

// ledgerCalls are the services that only the process with the ledger can answer.
var ledgerServices = []string{"/" + op.LedgerServiceName + "/", "/" + op.MeshServiceName + "/"}

// What only processes can answer that keep lists and the log's tree: whole services, single calls, and pages.
var (
	fullNodeServices = []string{"/" + op.DeadLetterServiceName + "/", "/" + op.AuditServiceName + "/"}
	fullNodeCalls    = []string{
		op.JobServiceListJobsProcedure, op.PipelineServiceListPipelinesProcedure, op.WorkerServiceListWorkersProcedure,
		op.SystemServiceGetStatusProcedure,
	}
	fullNodePages = []string{"GET /checkpoint", "GET /tile/", "GET /proof/", "/"}
)

// errNoKeeper says that a lean process found nobody to ask.
var errNoFullNode = fmt.Errorf("%w: this process is lean, and no other of its cluster keeps lists and proofs", events.ErrUnavailable)

// lean reports whether others answer lists, screens and proofs for this process.
func (o *Orchestrator) lean() bool { return o.cfg.Cluster != nil && o.cfg.Cluster.Lean }

// leaveToKeepers hands on what a lean process does not know.
func (o *Orchestrator) forwardToFullNodes(mux *http.ServeMux) {
	calls := o.forward(o.api, o.fullNodeURL)
	for _, path := range fullNodeCalls {
		mux.Handle(path, calls)
	}
	pages := o.forward(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, errNoFullNode.Error(), http.StatusServiceUnavailable)
	}), o.fullNodeURL)
	for _, path := range fullNodePages {
		mux.Handle(path, pages)
	}
}

// services is who answers each service of the API: this process, or one that knows more.
func (o *Orchestrator) services() func(path string) http.Handler {
	if o.cluster == nil {
		return func(string) http.Handler { return o.api }
	}
	ledger, fullNode := o.forward(o.api, o.ledgerURL), o.forward(o.api, o.fullNodeURL)
	return func(path string) http.Handler {
		switch {
		case o.node == nil && slices.Contains(ledgerServices, path):
			return ledger
		case o.lean() && slices.Contains(fullNodeServices, path):
			return fullNode
		}
		return o.api
	}
}

// handOn gives calls to another process of the cluster. When there is none to, own answers. The caller's token goes along:
// the other process judges it.
func (o *Orchestrator) forward(own http.Handler, to func() *url.URL) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		at := to()
		if at == nil || r.Header.Get(forwardedHeader) != "" {
			own.ServeHTTP(w, r)
			return
		}
		(&httputil.ReverseProxy{
			Transport: o.cluster.apiTransport, FlushInterval: -1,
			Rewrite: func(p *httputil.ProxyRequest) {
				p.SetURL(at)
				p.Out.Host = p.In.Host // forms are taken only from the page's own host
				p.Out.Header.Set(forwardedHeader, o.cfg.Node)
			},
			ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
				o.cfg.Logger.Warn("a process of the cluster does not answer", "url", at.String(), "error", err)
				http.Error(w, "the process that could answer this is away", http.StatusServiceUnavailable)
			},
		}).ServeHTTP(w, r)
	})
}

// webRoad is the way to the APIs of the other processes.
func newAPITransport() *http.Transport {
	var p http.Protocols // gRPC's trailers need HTTP/2
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return &http.Transport{Protocols: &p}
}

// ledgerURL is the API of the process that speaks for the cluster on the ledger; nil: there is none.
func (o *Orchestrator) ledgerURL() *url.URL {
	return o.pickPeer(func(m *eventv1.MemberJoined) bool { return m.GetLedger() })
}

// keeperURL is the API of a process that keeps lists and proofs; nil: there is none.
func (o *Orchestrator) fullNodeURL() *url.URL {
	return o.pickPeer(func(m *eventv1.MemberJoined) bool { return !m.GetLean() })
}

// another picks a member of some kind that answers.
func (o *Orchestrator) pickPeer(match func(*eventv1.MemberJoined) bool) *url.URL {
	s, me := o.member.List()
	peers := o.member.Peers()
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
