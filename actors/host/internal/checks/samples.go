package checks

import (
	"context"
	"sync"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
)

// Samples runs a sampler for each of this process's running pipelines that has a sample.
type Samples struct {
	cfg      *Config
	host     Host
	referees *Referees

	// ctx ends when run returns. Pipelines can be loaded before run is called.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu      sync.Mutex
	running map[string]samplerHandle // by pipeline
}

type samplerHandle struct {
	views chan sample.View // holds the latest state that the sampler has not taken yet
	stop  context.CancelFunc
}

func newSamples(cfg *Config, host Host, referees *Referees) *Samples {
	s := &Samples{cfg: cfg, host: host, referees: referees, running: map[string]samplerHandle{}}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// Observe must be called with the state of a pipeline that was loaded or has changed, before the
// command that has changed it is answered.
func (s *Samples) Observe(p *pipeline.State) {
	view, active := p.SampleView()
	id := p.ID
	s.mu.Lock()
	defer s.mu.Unlock()
	h, started := s.running[id]
	switch {
	case !active:
		s.remove(id)
	case started:
		select {
		case <-h.views:
		default:
		}
		h.views <- view
	case s.ctx.Err() == nil:
		ctx, stop := context.WithCancel(s.ctx)
		h = samplerHandle{views: make(chan sample.View, 1), stop: stop}
		s.running[id] = h
		s.wg.Go(func() { newSampler(s, id, view, h.views).run(ctx) })
	}
}

// remove stops a pipeline's sampler. The caller holds mu.
func (s *Samples) remove(id string) {
	if h, ok := s.running[id]; ok {
		h.stop()
		delete(s.running, id)
	}
}

// removeIfMoved stops a sampler if another member has its pipeline. It looks under mu, so that a
// pipeline which has come back and was loaded again keeps a sampler.
func (s *Samples) removeIfMoved(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.host.Near(actors.PipelineAddress(id)) {
		s.remove(id)
	}
}

func (s *Samples) run(ctx context.Context) {
	<-ctx.Done()
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.wg.Wait()
}
