package orchestrator

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/reload"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/tokenfile"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/projections/metrics"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxUnrecorded is the number of reloads that may wait for the log, or for the end of a cluster's upgrade.
const maxUnrecorded = 64

// watchFiles reads the certificate, and prepares the reloading of all files.
func (o *Orchestrator) watchFiles(context.Context) error {
	var sources []reload.Source
	if o.cfg.TokenFile != "" {
		sources = append(sources, tokenfile.Source(o.cfg.TokenFile, o.cfg.Tokens, o.api.SetTokens))
	}
	if o.cfg.TLSCert != "" {
		pair, err := written.KeyPair(o.cfg.TLSCert, o.cfg.TLSKey)
		if err != nil {
			return err
		}
		o.certificate.Store(&pair)
		sources = append(sources, reload.Certificate("certificate", o.cfg.TLSCert, o.cfg.TLSKey, pair, func(next tls.Certificate) error {
			o.certificate.Store(&next)
			return nil
		}))
	}
	if o.logServer != nil {
		sources = append(sources, o.logServer.Sources(o.cfg.LogServerFiles)...)
	}
	o.unrecorded = make(chan *eventv1.ConfigReloaded, maxUnrecorded)
	o.watcher = reload.New(o.cfg.Logger, func(r *eventv1.ConfigReloaded) {
		select {
		case o.unrecorded <- r:
		default:
			o.cfg.Logger.Warn("a reload is in force but will not be recorded, because too many wait for the event log", "file", r.File)
		}
	}, sources...)
	return nil
}

// Certificate returns the certificate that new connections receive, or nil without TLS.
func (o *Orchestrator) Certificate() *tls.Certificate { return o.certificate.Load() }

// recordReloads records reloads until ctx ends. They take effect without the log, because a new
// certificate may be what makes it reachable again.
func (o *Orchestrator) recordReloads(ctx context.Context) {
	id := sha256.Sum256([]byte(o.cfg.Node))
	to := actors.Address{Room: actors.ReloadType, ID: hex.EncodeToString(id[:])}
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-o.unrecorded:
			r.Node = o.cfg.Node
			if err := recordReload(ctx, o.host, to, r); err != nil {
				o.cfg.Logger.Warn("a reload is in force but was not recorded", "file", r.File, "error", err)
			}
		}
	}
}

// recordReload waits while the command cannot be decided. A repetition records nothing.
func recordReload(ctx context.Context, c commander, to actors.Address, r *eventv1.ConfigReloaded) error {
	for {
		_, err := c.Do(ctx, to, &eventv1.Command{Kind: &eventv1.Command_RecordReload{RecordReload: &eventv1.RecordReload{Reload: r}}})
		temporary := false
		for _, cause := range []error{events.ErrUnavailable, host.ErrUpgrading, host.ErrBusy, host.ErrFenced, context.DeadlineExceeded} {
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
			Name: "certificate_expiry_timestamp_seconds", Help: "Unix time at which the certificate of the listener api or log expires.",
			Label: "listener", Of: listener, Value: float64(at.Unix()),
		})
	}
	if c := o.Certificate(); c != nil && c.Leaf != nil {
		expiry("api", c.Leaf.NotAfter)
	}
	if o.logServer != nil {
		if at, ok := o.logServer.CertificateExpiry(); ok {
			expiry("log", at)
		}
	}
	for _, s := range o.watcher.Statuses() {
		all = append(all, metrics.Figure{
			Name: "config_reload_failed", Help: "1 while the last attempt to reload the file has failed, so that its previous content is in force.",
			Label: "file", Of: s.Name, Value: boolValue(s.Failed),
		})
	}
	for _, c := range o.api.RequestCounts() {
		all = append(all, metrics.Figure{
			Name: "api_requests_total", Help: "API calls that this process has finished, including refused ones. A stream counts when it ends.", Counter: true,
			Label: "procedure", Of: c.Procedure, SecondLabel: "code", SecondOf: c.Code, Value: float64(c.Count),
		})
	}
	return all
}
