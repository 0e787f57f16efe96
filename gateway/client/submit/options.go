package submit

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/apischema"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Options are the owner, resources and verification that a client requests for its work. A field that is zero selects the
// deployment's default.
//
// Callers pass them on as a whole, and only this file converts them to requests. A new option needs a field, a flag,
// and a line in jobSpec, policy or pipelineSpec. It is then also a key of pipeline files, and it applies to later
// stages and to the compilation of a script's packages.
type Options struct {
	Tenant    string
	Pool      string // the pool whose members alone may compute the work
	RequestID string // the idempotency key

	// These are part of each job's spec.
	Fuel      uint64 // the limit per chunk
	Tier      uint32 // the least tier of a worker
	Memory    uint64 // bytes that a worker must have
	MaxOutput uint64 // bytes
	Priority  int32
	Kind      string   // the name of a JobKind, such as standard
	Title     string   // public
	Labels    []string // KEY=VALUE

	// SegmentFuel is the length of a segment, or 0 for no segments. If it is nil, a long time limit implies them.
	SegmentFuel *uint64
	Timed       bool // Fuel was given as a time limit

	// These override the deployment's policy.
	Redundancy uint32
	MaxWrong   uint32 // per million
	Value      uint32
	InTurn     bool

	// These apply only to pipelines.
	NoReuse     bool
	MaxFailures uint32 // the number of chunks that may fail
	repeated    bool   // see Repeat
}

// checkPool fails unless the caller may use the pool. Calling it first keeps a module and its data from an orchestrator
// that would not protect them.
func (o *Options) checkPool(ctx context.Context, api *Remote) error {
	if o.Pool == "" {
		return nil
	}
	_, err := api.GetPool(ctx, &operatorv1.GetPoolRequest{Name: o.Pool})
	return err
}

func (o *Options) jobKind() (eventv1.JobKind, error) {
	return ParseEnum[eventv1.JobKind]("kind", o.Kind)
}

// jobSpec returns the spec of a job, or the template of a stage, that runs the module.
func (o *Options) jobSpec(module []byte) (*eventv1.JobSpec, error) {
	kind, err := o.jobKind()
	if err != nil {
		return nil, err
	}
	if err := safetext.Title.Check(o.Title); err != nil {
		return nil, Usagef("--title %v", err)
	}
	spec := &eventv1.JobSpec{
		Module:         module,
		Tenant:         o.Tenant,
		Pool:           o.Pool,
		FuelLimit:      o.Fuel,
		MinTier:        o.Tier,
		MinMemoryBytes: o.Memory,
		Output:         &eventv1.OutputSpec{MaxBytes: o.MaxOutput},
		Priority:       o.Priority,
		Kind:           kind,
		Title:          o.Title,
	}
	for _, l := range o.Labels {
		key, value, ok := strings.Cut(l, "=")
		if !ok {
			return nil, Usagef("--label %q: want KEY=VALUE", l)
		}
		spec.Labels = append(spec.Labels, &eventv1.Label{Key: key, Value: value})
	}
	return spec, nil
}

// policy returns the requested changes to the deployment's policy, or nil if there are none.
func (o *Options) policy() *eventv1.JobPolicy {
	p := &eventv1.JobPolicy{
		Redundancy:         o.Redundancy,
		MaxWrongPerMillion: o.MaxWrong,
		Value:              o.Value,
		InTurn:             o.InTurn,
	}
	if proto.Size(p) == 0 {
		return nil
	}
	return p
}

// NewJob returns the request for a single job.
func (o *Options) NewJob(module, payload []byte) (*operatorv1.NewJob, error) {
	spec, err := o.jobSpec(module)
	if err != nil {
		return nil, err
	}
	spec.RequestId = o.RequestID
	return &operatorv1.NewJob{Spec: spec, Payload: payload, Overrides: apischema.Overrides(o.policy())}, nil
}

// pipelineSpec returns the spec of a pipeline with the given stages, whose policies it sets.
func (o *Options) pipelineSpec(name string, stages []*eventv1.StageSpec) *eventv1.PipelineSpec {
	o.applyPolicy(stages)
	return &eventv1.PipelineSpec{
		Name:        name,
		Stages:      stages,
		Tenant:      o.Tenant,
		Pool:        o.Pool,
		RequestId:   o.RequestID,
		NoReuse:     o.NoReuse,
		MaxFailures: o.MaxFailures,
	}
}

// applyPolicy writes the requested settings into the policy of each stage, and leaves its other settings as they are.
func (o *Options) applyPolicy(stages []*eventv1.StageSpec) {
	requested := o.policy()
	if requested == nil {
		return
	}
	for _, stage := range stages {
		stage.Policy = cmp.Or(stage.Policy, new(eventv1.JobPolicy))
		proto.Merge(stage.Policy, requested)
	}
}

// forPackages returns the options of the pipeline that compiles a script's packages. The user's limits are meant for
// the script, so it has those of the runtime's template, and no chunk may be omitted or stay unchecked.
func (o *Options) forPackages(runtime *eventv1.JobSpec) Options {
	compile := *o
	compile.Fuel = runtime.GetFuelLimit()
	compile.Memory = runtime.GetMinMemoryBytes()
	compile.MaxOutput = 0
	compile.MaxFailures = 0
	compile.RequestID = "" // The ID belongs to the script's own pipeline.
	compile.MaxWrong = checkAll
	return compile
}

// Repeat changes the options for a second pipeline of the same command, which reuses the chunks of the first.
func (o *Options) Repeat() {
	o.NoReuse = false
	o.repeated = true
	if o.RequestID != "" {
		// The second pipeline needs its own ID. A suffix could exceed the limit on its length, so it is a hash.
		sum := sha256.Sum256([]byte(o.RequestID))
		o.RequestID = "repeat-" + hex.EncodeToString(sum[:16])
	}
}

// buildsOnEarlierRun reports whether the work may reuse the verdicts, or continue the request, of an earlier run.
func (o *Options) buildsOnEarlierRun() bool { return !o.NoReuse || o.RequestID != "" }

// OverrideStages applies the pool, the redundancy and the bound of o to all stages of a request that was read from a file.
// A later stage has its own copy of the options, with which the packages of its script are compiled.
func (o *Options) OverrideStages(read *Request, file string) error {
	for _, stage := range read.Later {
		if err := o.overrideOptions(&stage.Request.Options, file); err != nil {
			return err
		}
	}
	return o.overrideOptions(&read.Options, file)
}

func (o *Options) overrideOptions(read *Options, file string) error {
	read.Redundancy = cmp.Or(o.Redundancy, read.Redundancy)
	read.MaxWrong = cmp.Or(o.MaxWrong, read.MaxWrong)
	return o.overridePool(&read.Pool, file)
}

// OverrideSpec is like [Options.OverrideStages] for a spec.
func (o *Options) OverrideSpec(read *eventv1.PipelineSpec, file string) error {
	o.applyPolicy(read.Stages)
	return o.overridePool(&read.Pool, file)
}

// overridePool applies the pool to the one that a file names, if any.
func (o *Options) overridePool(name *string, file string) error {
	if o.Pool != "" && *name != "" && *name != o.Pool {
		return Usagef("--pool %s: %s names the pool %q", o.Pool, file, *name)
	}
	*name = cmp.Or(*name, o.Pool)
	return nil
}

// ParseEnum returns the enum value that has the given name in lower case, without the type prefix. Empty text
// yields the zero value. Its error names the flag.
func ParseEnum[E interface {
	protoreflect.Enum
	~int32
}](flag, text string) (E, error) {
	var zero E
	if text == "" {
		return zero, nil
	}
	values := zero.Descriptor().Values()
	var known []string
	for i := range values.Len() {
		n := values.Get(i).Number()
		s := phrase.Name(zero.Descriptor(), n)
		if s == text {
			return E(n), nil
		}
		if n != 0 {
			known = append(known, s)
		}
	}
	return zero, Usagef("--%s %q: want one of %s", flag, text, strings.Join(known, ", "))
}
