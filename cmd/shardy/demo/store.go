package demo

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/projections/audit"
)

// Store is the location of the demo's event log.
type Store string

// The supported locations.
const (
	Embedded Store = "embedded" // in the orchestrator's data directory
	Memory   Store = "memory"   // in the orchestrator's memory, served over EventStoreDB's protocol
	Server   Store = "server"   // on a separate log server, over the same protocol
)

// startStore starts the log server, if the demo uses one, and returns the orchestrator's flags for
// the log.
func (d *session) startStore(ctx context.Context) ([]string, error) {
	switch d.cfg.Log {
	case Memory:
		return []string{"--log-listen", "127.0.0.1:0", "--log-address-file", filepath.Join(d.dir, "log-address")}, nil
	case Server:
		dataDir := filepath.Join(d.dir, "log-server")
		_, at, err := d.startListener(ctx, "log server", "log", "serve", "--data-dir", dataDir)
		if err != nil {
			return nil, err
		}
		d.logURL = plainURL(at)
		return []string{"--data-dir", d.dir, "--log", d.logURL}, nil
	default:
		return []string{"--data-dir", d.dir}, nil
	}
}

// plainURL returns the connection string for a local log server without TLS.
func plainURL(address string) string { return "esdb://" + address + "?tls=false" }

// audit replays the event log. It stops the orchestrator first, unless the log is in the
// orchestrator's memory.
func (d *session) audit(ctx context.Context) (err error) {
	if d.cfg.Log == Memory {
		at, err := d.server.AwaitFile(ctx, filepath.Join(d.dir, "log-address"))
		if err != nil {
			return err
		}
		d.logURL = plainURL(at)
	} else if err := errors.Join(d.stopMembers(ctx), d.server.Stop(ctx)); err != nil {
		return err
	}
	var log events.Log
	if d.logURL != "" {
		log, err = kurrent.Open(ctx, d.logURL, kurrent.Options{})
	} else {
		log, err = pebblelog.Open(orchestrator.LogDir(d.dir), pebblelog.Options{})
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	report, err := audit.Replay(ctx, log, audit.Options{})
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	d.sum.Events = int(report.Events)
	d.sum.Replayed = int(report.Commands)
	d.sum.Divergences = int(report.Divergences)
	return nil
}

// nextSteps returns the text that explains how to inspect the demo's data.
func (d *session) nextSteps() string {
	dir := d.sum.DataDir
	switch d.cfg.Log {
	case Memory:
		return "The event log was held in memory and has been discarded. The image file remains.\n"
	case Server:
		return fmt.Sprintf("Next steps:\n  shardy audit replay --data-dir %[1]s\n  shardy log serve --data-dir %[1]s      then connect with any EventStoreDB client\n", filepath.Join(dir, "log-server"))
	default:
		return fmt.Sprintf("Next steps:\n  shardy audit replay --data-dir %[1]s\n  shardy serve --data-dir %[1]s      then open http://127.0.0.1:7420, or run shardy job list or shardy event read\n", dir)
	}
}
