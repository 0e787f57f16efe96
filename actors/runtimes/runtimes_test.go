package runtimes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/runtimes"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func runtime(name, version string) *eventv1.Runtime {
	return &eventv1.Runtime{Name: name, Version: version, Protocol: 1, FuelLimit: 9, Module: make([]byte, 32), Provides: []string{"json"}}
}

func TestRuntimeIsAddedOnceAndCanBeReplaced(t *testing.T) {
	old, updated := runtime("python", "3.13.5"), runtime("python", "3.13.6")
	story.Of(t, &runtimes.EntityType, actors.RuntimesAddress.ID).
		When(&eventv1.AddRuntime{Runtime: old}).Then(&eventv1.RuntimeAdded{Runtime: old}).
		When(&eventv1.AddRuntime{Runtime: old}).Nothing().
		When(&eventv1.AddRuntime{Runtime: updated}).Then(&eventv1.RuntimeAdded{Runtime: updated}).
		When(&eventv1.AddRuntime{Runtime: old}).Then(&eventv1.RuntimeAdded{Runtime: old}).
		When(&eventv1.TakeShard{}).Refuses(actors.ErrUnknownCommand)
}

func TestFullDeploymentOnlyReplacesRuntimes(t *testing.T) {
	soaktest.SkipShort(t)
	s := story.Of(t, &runtimes.EntityType, actors.RuntimesAddress.ID)
	for i := range runtimes.MaxRuntimes {
		r := runtime(fmt.Sprint("r", i), "1")
		s.When(&eventv1.AddRuntime{Runtime: r}).Then(&eventv1.RuntimeAdded{Runtime: r})
	}
	s.When(&eventv1.AddRuntime{Runtime: runtime("more", "1")}).Refuses(runtimes.ErrInvalid)
	s.When(&eventv1.AddRuntime{Runtime: runtime("r20", "2")}).Then(&eventv1.RuntimeAdded{Runtime: runtime("r20", "2")})
}

func TestMalformedRuntimesAreRefused(t *testing.T) {
	s := story.Of(t, &runtimes.EntityType, actors.RuntimesAddress.ID)
	s.When(&eventv1.AddRuntime{}).Refuses(runtimes.ErrInvalid)
	for _, spoil := range []func(*eventv1.Runtime){
		func(r *eventv1.Runtime) { r.Name = "../python" },
		func(r *eventv1.Runtime) { r.Name = "python\n" },
		func(r *eventv1.Runtime) { r.Version = "\x1b[2J" },
		func(r *eventv1.Runtime) { r.Protocol = 0 },
		func(r *eventv1.Runtime) { r.FuelLimit = 0 },
		func(r *eventv1.Runtime) { r.Module = r.Module[1:] },
		func(r *eventv1.Runtime) { r.Shared = []*eventv1.BlobRef{{}} },
		func(r *eventv1.Runtime) { r.Provides = []string{strings.Repeat("a", 65)} },
		func(r *eventv1.Runtime) { r.Provides = strings.Fields(strings.Repeat("a ", runtimes.MaxProvides+1)) },
	} {
		r := runtime("python", "3")
		spoil(r)
		s.When(&eventv1.AddRuntime{Runtime: r}).Refuses(runtimes.ErrInvalid)
	}
}
