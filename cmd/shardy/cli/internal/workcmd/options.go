package workcmd

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/apischema"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Options are the owner, resources and verification that a client requests for its work.
//
// Commands pass them on as a whole, and only this file converts them to requests. A new option needs a field, a flag,
// and a line in jobSpec, policy or pipelineSpec. It is then also a key of pipeline files, and it applies to later
// stages and to the compilation of a script's packages.
type Options struct {
	tenant    string
	pool      poolFlag
	requestID string

	// These are part of each job's spec.
	Fuel      uint64
	Tier      uint32
	Memory    uint64 // bytes that a worker must have
	MaxOutput uint64 // bytes; 0 selects the deployment's limit
	priority  int32
	kind      string
	title     string
	labels    []string // KEY=VALUE

	// These select the segments; see withSegments.
	segment segmentFlag
	timed   bool // Fuel was given as a time limit

	// These override the deployment's policy, unless they are zero.
	redundancy uint32
	maxWrong   uint32 // per million
	value      uint32
	inTurn     bool

	// These apply only to pipelines.
	NoReuse  bool
	repeated bool   // see Repeat
	failures uint32 // the number of chunks that may fail
}

// addJobFlags adds the flags that apply to single jobs and to pipelines. poolName is the name of the flag for the pool
// of workers, because --pool has another meaning in "shardy infer".
func (o *Options) addJobFlags(c *cobra.Command, poolName string) {
	f := c.Flags()
	f.Uint64Var(&o.Fuel, "fuel", 1_000_000_000,
		"maximum fuel per chunk, for example 2e9; one unit is about one instruction")
	AddTimeLimitFlag(f)
	f.Uint32Var(&o.Tier, "min-tier", 0,
		"minimum worker tier, by measured speed and memory: 1 (lowest) to 3 (default: any tier)")
	f.Uint64Var(&o.Memory, "min-memory", 0, "minimum worker memory, in bytes")
	f.Int32Var(&o.priority, "priority", 0, "priority among the tenant's own jobs, -100 to 100; higher runs first")
	f.StringVar(&o.tenant, "tenant", "",
		"tenant that owns the work (default: the token's tenant, if it has only one)")
	f.Var(&o.pool, poolName, poolUsage)
	f.StringVar(&o.kind, "kind", "",
		"job kind: standard, or stress for one unverified, unpaid replica (requires the operator or admin role)")
	o.AddBoundFlags(c)
	f.Uint32Var(&o.value, "value", 0,
		"weight of each job in the allowance for wrong results, 1 to 1000: one wrong result counts as this many; a higher value causes more checks")
	f.BoolVar(&o.inTurn, "in-turn", false,
		"assign each replica only after the previous result has arrived; slower, but makes collusion harder")
	f.Uint64Var(&o.MaxOutput, "max-output", 0, "maximum size of each output, in bytes (0 for the deployment's limit)")
	f.StringVar(&o.title, "title", "",
		"public title that workers show to their owners, at most 80 characters; names and labels stay private")
	f.StringArrayVar(&o.labels, "label", nil, "attach a label, as KEY=VALUE (repeatable)")
	f.StringVar(&o.requestID, "request-id", "",
		"idempotency key; repeating a submission with the same key returns the original ID")
	cmdline.GroupFlags(c, "Resource", "fuel", "time-limit", "min-tier", "min-memory", "max-output")
	cmdline.GroupFlags(c, "Verification", "kind", "redundancy", "max-wrong-per-million", "value", "in-turn")
	cmdline.GroupFlags(c, "Submission", "priority", "tenant", poolName, "title", "label", "request-id")
}

// AddPipelineFlags adds the flags of a command that submits a pipeline. They include those of addJobFlags.
func (o *Options) AddPipelineFlags(c *cobra.Command, poolName string) {
	c.Flags().BoolVar(&o.NoReuse, "no-reuse", false,
		"compute every chunk, even if an earlier run has verified the same one or is computing it")
	o.addJobFlags(c, poolName)
	cmdline.GroupFlags(c, "Submission", "no-reuse")
}

// AddBoundFlags adds only the flags for the bound on wrong results and for the number of replicas.
func (o *Options) AddBoundFlags(c *cobra.Command) {
	c.Flags().Uint32Var(&o.redundancy, "redundancy", 0,
		"number of replicas that each job starts with; at least that of the deployment's policy, or 1 for a pipeline with --max-wrong-per-million")
	c.Flags().Uint32Var(&o.maxWrong, "max-wrong-per-million", 0,
		"complete a pipeline only when the referee's sample shows that fewer chunks per million are wrong; for a single job, lower the deployment's allowance")
}

// jobSpec returns the spec of a job, or the template of a stage, that runs the module.
func (o *Options) jobSpec(module []byte) (*eventv1.JobSpec, error) {
	kind, err := core.ParseEnum[eventv1.JobKind]("kind", o.kind)
	if err != nil {
		return nil, err
	}
	if err := safetext.Title.Check(o.title); err != nil {
		return nil, core.Usagef("--title %v", err)
	}
	spec := &eventv1.JobSpec{
		Module:         module,
		Tenant:         o.tenant,
		Pool:           string(o.pool),
		FuelLimit:      o.Fuel,
		MinTier:        o.Tier,
		MinMemoryBytes: o.Memory,
		Output:         &eventv1.OutputSpec{MaxBytes: o.MaxOutput},
		Priority:       o.priority,
		Kind:           kind,
		Title:          o.title,
	}
	for _, l := range o.labels {
		key, value, ok := strings.Cut(l, "=")
		if !ok {
			return nil, core.Usagef("--label %q: want KEY=VALUE", l)
		}
		spec.Labels = append(spec.Labels, &eventv1.Label{Key: key, Value: value})
	}
	return spec, nil
}

// policy returns the requested changes to the deployment's policy, or nil if there are none.
func (o *Options) policy() *eventv1.JobPolicy {
	p := &eventv1.JobPolicy{
		Redundancy:         o.redundancy,
		MaxWrongPerMillion: o.maxWrong,
		Value:              o.value,
		InTurn:             o.inTurn,
	}
	if proto.Size(p) == 0 {
		return nil
	}
	return p
}

// newJob returns the request for a single job.
func (o *Options) newJob(module, payload []byte) (*operatorv1.NewJob, error) {
	spec, err := o.jobSpec(module)
	if err != nil {
		return nil, err
	}
	spec.RequestId = o.requestID
	return &operatorv1.NewJob{Spec: spec, Payload: payload, Overrides: apischema.Overrides(o.policy())}, nil
}

// pipelineSpec returns the spec of a pipeline with the given stages, whose policies it sets.
func (o *Options) pipelineSpec(name string, stages []*eventv1.StageSpec) *eventv1.PipelineSpec {
	o.applyPolicy(stages)
	return &eventv1.PipelineSpec{
		Name:        name,
		Stages:      stages,
		Tenant:      o.tenant,
		Pool:        string(o.pool),
		RequestId:   o.requestID,
		NoReuse:     o.NoReuse,
		MaxFailures: o.failures,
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
	compile.failures = 0
	compile.requestID = "" // The ID belongs to the script's own pipeline.
	compile.maxWrong = checkAll
	return compile
}

// Repeat changes the options for a second pipeline of the same command, which reuses the chunks of the first.
func (o *Options) Repeat() {
	o.NoReuse = false
	o.repeated = true
	if o.requestID != "" {
		// The second pipeline needs its own ID. A suffix could exceed the limit on its length, so it is a hash.
		sum := sha256.Sum256([]byte(o.requestID))
		o.requestID = "repeat-" + core.Hex(sum[:16])
	}
}

// buildsOnEarlierRun reports whether the work may reuse the verdicts, or continue the request, of an earlier run.
func (o *Options) buildsOnEarlierRun() bool { return !o.NoReuse || o.requestID != "" }

// addOverrideFlags adds the flags of "shardy pipeline submit", which takes all other options from its file.
func (o *Options) addOverrideFlags(c *cobra.Command) {
	c.Flags().Var(&o.pool, "pool", poolUsage)
	o.AddBoundFlags(c)
}

// overrideStages applies the flags of addOverrideFlags to all stages of a pipeline file. A later stage has its own copy
// of the options, with which the packages of its script are compiled.
func (o *Options) overrideStages(read *RunFlags, file string) error {
	for _, stage := range read.later {
		if err := o.overrideOptions(&stage.flags.Options, file); err != nil {
			return err
		}
	}
	return o.overrideOptions(&read.Options, file)
}

func (o *Options) overrideOptions(read *Options, file string) error {
	read.redundancy = cmp.Or(o.redundancy, read.redundancy)
	read.maxWrong = cmp.Or(o.maxWrong, read.maxWrong)
	return o.pool.addTo((*string)(&read.pool), file)
}

// overrideSpec applies the flags of addOverrideFlags to a spec that was read from a file.
func (o *Options) overrideSpec(read *eventv1.PipelineSpec, file string) error {
	o.applyPolicy(read.Stages)
	return o.pool.addTo(&read.Pool, file)
}

// overrideArguments returns the flags of addOverrideFlags as they would be typed, with a leading space.
func (o *Options) overrideArguments() string {
	text := o.pool.argument()
	if o.redundancy > 0 {
		text += fmt.Sprint(" --redundancy ", o.redundancy)
	}
	if o.maxWrong > 0 {
		text += fmt.Sprint(" --max-wrong-per-million ", o.maxWrong)
	}
	return text
}
