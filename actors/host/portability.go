package host

import (
	"math"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/singleflight"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/actors/x/miscompile"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/x/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// portabilityEntries is the size of each cache of a portability.
const portabilityEntries = 4096

// portability finds the votes that an earlier release accepted from workers that may have miscompiled the module. It
// is safe for concurrent use.
type portability struct {
	host    *Host
	reading singleflight.Group         // keeps the parallel checks of a pipeline from each reading its module
	modules *lru.Cache[[32]byte, bool] // the results of wasm.Portable
	workers *lru.Cache[string, engineHistory]
}

// engineHistory summarises the profiles in a worker's stream.
type engineHistory struct {
	next          uint64          // the first revision that has not been read
	affectedUntil events.Position // the position of its upgrade, stillAffected, or 0 if it never needed one
}

const stillAffected = events.Position(math.MaxInt64)

func newPortability(h *Host) *portability {
	p := &portability{host: h}
	p.modules, _ = lru.New[[32]byte, bool](portabilityEntries) // New fails only for a size below 1.
	p.workers, _ = lru.New[string, engineHistory](portabilityEntries)
	return p
}

// doubts reports whether a worker may have miscompiled a module after a log position, or whether that is unknown.
func (p *portability) doubts(worker, module []byte, since events.Position) bool {
	if p.isPortable([32]byte(module)) {
		return false
	}
	history, _ := p.workers.Get(string(worker))
	stream := logread.Optional(p.host.cfg.Log, actors.WorkerAddress(worker).Stream())
	err := stream.CatchUp(p.host.ctx, history.next, func(e logread.Entry) error {
		history.next = e.Rev + 1
		switch f, ok := e.Fact.(*eventv1.ProfileReported); {
		case ok && miscompile.Affects(f.Profile):
			history.affectedUntil = stillAffected
		case ok:
			history.affectedUntil = min(history.affectedUntil, e.Pos)
		}
		return nil
	})
	p.workers.Add(string(worker), history)
	return err != nil || history.affectedUntil > since
}

func (p *portability) isPortable(name [32]byte) bool {
	if portable, known := p.modules.Get(name); known {
		return portable
	}
	portable, _, _ := p.reading.Do(string(name[:]), func() (any, error) {
		module, err := p.host.cfg.Blobs.Get(p.host.ctx, name)
		if err != nil {
			return false, nil // The next call tries again.
		}
		portable := wasm.Portable(module)
		p.modules.Add(name, portable)
		return portable, nil
	})
	return portable.(bool)
}
