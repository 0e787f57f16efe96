package orchestrator

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/cmd/internal/server/reload"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/projections/metrics"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxUnrecorded is the number of reloads that may wait for the log, or for the end of a cluster's upgrade.
const maxUnrecorded = 64

// A reloader applies changes of the configured files, and records them in the log.
type reloader struct {
	cfg         *Config
	watcher     *reload.Watcher
	unrecorded  chan *eventv1.ConfigReloaded    // reloads that wait to be recorded
	certificate atomic.Pointer[tls.Certificate] // nil without TLS
}

// readCertificate reads the API's certificate, and returns the source that reloads it.
func (l *reloader) readCertificate() (reload.Source, error) {
	pair, err := written.KeyPair(l.cfg.TLSCert, l.cfg.TLSKey)
	if err != nil {
		return reload.Source{}, err
	}
	l.certificate.Store(&pair)
	return reload.Certificate("certificate", l.cfg.TLSCert, l.cfg.TLSKey, pair, func(next tls.Certificate) error {
		l.certificate.Store(&next)
		return nil
	}), nil
}

// watch creates the watcher for the sources.
func (l *reloader) watch(sources []reload.Source) {
	l.unrecorded = make(chan *eventv1.ConfigReloaded, maxUnrecorded)
	l.watcher = reload.New(l.cfg.Logger, func(r *eventv1.ConfigReloaded) {
		select {
		case l.unrecorded <- r:
		default:
			l.cfg.Logger.Warn("a reload is in force but will not be recorded, because too many wait for the event log",
				"file", r.File)
		}
	}, sources...)
}

// watchFiles reads the certificate, and prepares the reloading of all files.
func (o *Orchestrator) watchFiles(context.Context) error {
	var sources []reload.Source
	if o.cfg.TokenFile != "" {
		sources = append(sources, reload.TokenSource(o.cfg.TokenFile, o.cfg.Tokens, o.api.SetTokens))
	}
	if o.cfg.TLSCert != "" {
		source, err := o.reloader.readCertificate()
		if err != nil {
			return err
		}
		sources = append(sources, source)
	}
	if o.logServer != nil {
		sources = append(sources, o.logServer.Sources(o.cfg.LogServerFiles)...)
	}
	o.reloader.watch(sources)
	return nil
}

// Certificate returns the certificate that new connections receive, or nil if there is none.
func (o *Orchestrator) Certificate() *tls.Certificate {
	if o.domain != nil {
		return o.domain.Certificate()
	}
	return o.reloader.certificate.Load()
}

// record records reloads until ctx ends. They take effect without the log, because a new
// certificate may be what makes it reachable again.
func (l *reloader) record(ctx context.Context, c commander) {
	id := sha256.Sum256([]byte(l.cfg.Node))
	to := actors.Address{Room: actors.ReloadType, ID: hex.EncodeToString(id[:])}
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-l.unrecorded:
			r.Node = l.cfg.Node
			if err := recordReload(ctx, c, to, r); err != nil {
				l.cfg.Logger.Warn("a reload is in force but was not recorded", "file", r.File, "error", err)
			}
		}
	}
}

// recordReload waits while the command cannot be decided. A repetition records nothing.
func recordReload(ctx context.Context, c commander, to actors.Address, r *eventv1.ConfigReloaded) error {
	for {
		_, err := c.Do(ctx, to, &eventv1.Command{
			Kind: &eventv1.Command_RecordReload{RecordReload: &eventv1.RecordReload{Reload: r}},
		})
		temporary := false
		for _, cause := range []error{
			events.ErrUnavailable, host.ErrUpgrading, host.ErrBusy, host.ErrFenced, context.DeadlineExceeded,
		} {
			temporary = temporary || errors.Is(err, cause)
		}
		if !temporary || ctxtime.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

// accessMetrics returns the metrics of the certificates, the reloads and the API's calls.
func (o *Orchestrator) accessMetrics() (all []metrics.Figure) {
	expiry := func(listener string, at time.Time) {
		all = append(all, metrics.Figure{
			Name:  "certificate_expiry_timestamp_seconds",
			Help:  "Unix time at which the certificate of the listener api or log expires.",
			Label: "listener",
			Of:    listener,
			Value: float64(at.Unix()),
		})
	}
	if c := o.Certificate(); c != nil && c.Leaf != nil {
		expiry("api", c.Leaf.NotAfter)
	} else if o.domain != nil {
		expiry("api", time.Unix(0, 0)) // A missing certificate raises the same alert as an expired one.
	}
	if o.logServer != nil {
		if at, ok := o.logServer.CertificateExpiry(); ok {
			expiry("log", at)
		}
	}
	for _, s := range o.reloader.watcher.Statuses() {
		all = append(all, metrics.Figure{
			Name:  "config_reload_failed",
			Help:  "1 while the last attempt to reload the file has failed, so that its previous content is in force.",
			Label: "file",
			Of:    s.Name,
			Value: boolValue(s.Failed),
		})
	}
	for _, c := range o.api.RequestCounts() {
		all = append(all, metrics.Figure{
			Name:        "api_requests_total",
			Help:        "API calls that this process has finished, including refused ones. A stream counts when it ends.",
			Counter:     true,
			Label:       "procedure",
			Of:          c.Procedure,
			SecondLabel: "code",
			SecondOf:    c.Code,
			Value:       float64(c.Count),
		})
	}
	return all
}
