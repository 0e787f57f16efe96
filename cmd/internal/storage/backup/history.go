package backup

import (
	"context"
	"iter"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxRecorded is the length of each list that Recorded returns.
const maxRecorded = 100

// newestFirst yields the facts of an entity backwards.
func newestFirst(ctx context.Context, log events.Log, of actors.Address) iter.Seq2[logread.Entry, error] {
	return logread.Optional(log, of.Stream()).Facts(ctx, events.Span{Back: true})
}

// Recorded returns the latest backups and restores that a log records.
func Recorded(ctx context.Context, log events.Log) (*operatorv1.ListBackupsResponse, error) {
	res := new(operatorv1.ListBackupsResponse)
	for _, of := range []actors.Address{actors.RestoresAddress, actors.BackupsAddress} {
	stream:
		for e, err := range newestFirst(ctx, log, of) {
			if err != nil {
				return nil, err
			}
			switch f := e.Fact.(type) {
			case *eventv1.BackupStarted:
				if len(res.Backups) == 0 && len(res.Unfinished) < maxRecorded {
					res.Unfinished = append(res.Unfinished, f)
				}
			case *eventv1.BackupCompleted:
				res.Backups = append(res.Backups, f)
				if len(res.Backups) == maxRecorded {
					break stream
				}
			case *eventv1.DeploymentRestored:
				res.Restores = append(res.Restores, f)
				if len(res.Restores) == maxRecorded {
					break stream
				}
			}
		}
	}
	return res, nil
}

// LastCompleted returns the latest recorded backup to a destination, or to any if that is "". It returns nil if
// there is none.
func LastCompleted(ctx context.Context, log events.Log, destination string) (*eventv1.BackupCompleted, error) {
	for e, err := range newestFirst(ctx, log, actors.BackupsAddress) {
		if f, ok := e.Fact.(*eventv1.BackupCompleted); err != nil ||
			ok && (destination == "" || f.Destination == destination) {
			return f, err
		}
	}
	return nil, nil
}

// Unfinished counts the runs that have started since the latest recorded backup, up to maxRecorded.
func Unfinished(ctx context.Context, log events.Log) (n int64, _ error) {
	for e, err := range newestFirst(ctx, log, actors.BackupsAddress) {
		if _, started := e.Fact.(*eventv1.BackupStarted); !started || n == maxRecorded {
			return n, err
		}
		n++
	}
	return n, nil
}
