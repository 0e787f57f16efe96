package narrate

import (
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// backupFact describes a fact about a backup or a restore. It returns nil for any other fact.
func backupFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.BackupStarted:
		return sentence("%s", Action("backup to "+f.Destination+" started", f.By, ""))
	case *eventv1.BackupCompleted:
		return sentence("%s: %s events, %s written", Action("backup to "+f.Destination+" completed", f.By, ""), Thousands(f.Events), Size(f.Bytes))
	case *eventv1.DeploymentRestored:
		return sentence("%s: %s events were kept", Action("restored from a backup", f.By, f.Reason), Thousands(f.Size))
	case *eventv1.HorizonMoved:
		return sentence("history dropped: %s jobs and %s other streams; %s events in total",
			Thousands(uint64(len(f.Jobs))), Thousands(uint64(len(f.Streams))), Thousands(f.Dropped))
	}
	return nil
}
