package host

import (
	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/singleflight"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events"
)

const (
	// portableRules is the first rules version under which the referee compiles every module correctly, and outdated
	// ARM64 workers receive only portable ones.
	portableRules = 7
	// portabilityEntries is the number of modules whose portability is remembered.
	portabilityEntries = 4096
)

// portability finds the jobs that an earlier release may have miscompiled. The log does not say which engine and CPU
// the referee had, so even its own results are in doubt. It is safe for concurrent use.
type portability struct {
	host    *Host
	reading singleflight.Group         // keeps the parallel checks of a pipeline from each reading its module
	modules *lru.Cache[[32]byte, bool] // the results of wasm.Portable
}

func newPortability(h *Host) *portability {
	p := &portability{host: h}
	p.modules, _ = lru.New[[32]byte, bool](portabilityEntries) // New fails only for a size below 1.
	return p
}

// doubts reports whether a job's module may have been miscompiled, given the first record of its stream.
func (p *portability) doubts(submission events.Record, module []byte) bool {
	envelope, err := events.DecodeEnvelope(submission)
	return (err != nil || envelope.GetRules() < portableRules) && !p.isPortable([32]byte(module))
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
