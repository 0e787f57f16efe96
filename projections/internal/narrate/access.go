package narrate

import (
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// accessFact describes a fact about API tokens or reloaded files. It returns nil for any other fact.
func accessFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.TokenCreated:
		return sentence("%s with the role %s%s%s", Action("token "+f.Name+" created", f.By, ""), f.Role, nameList("tenants", f.Tenants), expiry(f.ExpiresUs))
	case *eventv1.TokenRevoked:
		return sentence("%s", Action("token "+f.Name+" revoked", f.By, f.Reason))
	case *eventv1.ConfigReloaded:
		return sentence("%s reloaded its %s file%s%s%s%s%s", f.Node, f.File, colon(f.Subject), expiry(f.ExpiresUs),
			nameList("added", f.Added), nameList("removed", f.Removed), nameList("changed", f.Changed))
	}
	return nil
}

func nameList(label string, names []string) string {
	const shown = 8
	switch {
	case len(names) == 0:
		return ""
	case len(names) > shown:
		return nameList(label, names[:shown]) + " and others"
	}
	return "; " + label + ": " + strings.Join(names, ", ")
}

func expiry(us int64) string {
	if us == 0 {
		return ""
	}
	return "; expires " + time.UnixMicro(us).UTC().Format(time.RFC3339)
}
