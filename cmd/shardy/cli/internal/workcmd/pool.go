package workcmd

import (
	"cmp"
	"context"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// poolFlag is the value of --pool. It refuses an empty name, so that an unset shell variable cannot lift the restriction.
type poolFlag string

const poolUsage = "`name` of the pool whose members alone may compute the work (default: the tenant's pool, if it has one)"

func (p *poolFlag) String() string { return string(*p) }
func (p *poolFlag) Type() string   { return "string" }

func (p *poolFlag) Set(name string) error {
	*p = poolFlag(name)
	return pool.CheckName(name)
}

// check fails unless the caller may use the pool. Calling it first keeps a module and its data from an orchestrator that
// would not protect them.
func (p poolFlag) check(ctx context.Context, api *core.Client) error {
	if p == "" {
		return nil
	}
	_, err := api.GetPool(ctx, &operatorv1.GetPoolRequest{Name: string(p)})
	return err
}

// addTo applies the flag to the pool that a file names, if any.
func (p poolFlag) addTo(name *string, file string) error {
	if p != "" && *name != "" && *name != string(p) {
		return core.Usagef("--pool %s: %s names the pool %q", p, file, *name)
	}
	*name = cmp.Or(*name, string(p))
	return nil
}

// argument returns the flag as a part of a command line.
func (p poolFlag) argument() string {
	if p == "" {
		return ""
	}
	return " --pool " + string(p)
}
