package operator

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// components holds the parts that several services share. The constructor of a service copies the ones that it needs,
// so that the service's fields show everything that it can reach. No field changes after newComponents has returned.
type components struct {
	cfg    Config
	deps   Deps
	closed context.Context // ends when the API is closed

	auth       *authenticator
	tokens     *tokenFollower
	anonymous  *anonymousClients
	hub        *hub
	policies   *policyCache
	jobTenants *tenantCache
	owners     *ownership.Registry

	entities     *entityReader
	content      *contentStore
	uploads      *uploader
	modules      *moduleRegistry
	admitter     *moduleAdmitter
	poolResolver *poolResolver
	submitter    *jobSubmitter
	describer    *pipelineDescriber
}

func newComponents(closed context.Context, cfg Config, deps Deps) *components {
	c := &components{
		cfg:        cfg,
		deps:       deps,
		closed:     closed,
		auth:       newAuthenticator(cfg),
		anonymous:  newAnonymousClients(cfg.Visitors),
		hub:        newHub(cfg.WatchQueue),
		policies:   &policyCache{log: deps.Log},
		jobTenants: newTenantCache(),
	}
	if deps.CountWatchers != nil {
		c.hub.count = deps.CountWatchers
	}
	c.tokens = newTokenFollower(closed, deps.Log, c.auth)
	if deps.Cluster != nil {
		c.auth.catchUp = c.tokens.catchUp
	}
	generation := func() uint64 { return c.content.generation() }
	c.owners = ownership.New(deps.Log, deps.Orchestrator, holdingsOf(deps), generation)

	// Each constructor copies components from c, so it must follow those that it uses.
	c.entities = newEntityReader(c)
	c.content = newContentStore(c)
	c.uploads = newUploader(c)
	c.modules = newModuleRegistry(c)
	c.admitter = newModuleAdmitter(c)
	c.poolResolver = newPoolResolver(c)
	c.submitter = newJobSubmitter(c)
	c.describer = newPipelineDescriber(c)
	return c
}

// observe is called by the host after every durable append, and must not block.
func (c *components) observe(to actors.Address, facts []events.Fact) {
	switch to.Room {
	case actors.JobType:
		c.jobTenants.observe(to.ID, facts)
		if u := jobUpdate(to.ID, facts); u != nil {
			c.hub.publishJob(u)
		}
	case actors.PolicyType:
		c.policies.invalidate()
	case actors.TenantType:
		for _, f := range facts {
			if changed, ok := f.(*eventv1.TenantChanged); ok {
				c.deps.Tenants.Invalidate(changed.Tenant)
			}
		}
	case actors.TokenType:
		c.tokens.notify()
	case actors.PipelineType:
		c.hub.notifyPipeline(to.ID)
	case actors.ModuleType:
		for _, f := range facts {
			if m, ok := f.(*eventv1.ModuleAdmitted); ok {
				c.modules.add(m)
			}
		}
	}
}
