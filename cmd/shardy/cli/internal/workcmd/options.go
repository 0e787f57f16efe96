package workcmd

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// addJobFlags adds the flags that apply to single jobs and to pipelines. poolName is the name of the flag for the pool
// of workers, because --pool has another meaning in "shardy infer".
func addJobFlags(o *submit.Options, c *cobra.Command, poolName string) {
	f := c.Flags()
	f.Uint64Var(&o.Fuel, "fuel", 1_000_000_000,
		"maximum fuel per chunk, for example 2e9; one unit is about one instruction")
	AddTimeLimitFlag(f)
	f.Uint32Var(&o.Tier, "min-tier", 0,
		"minimum worker tier, by measured speed and memory: 1 (lowest) to 3 (default: any tier)")
	f.Uint64Var(&o.Memory, "min-memory", 0, "minimum worker memory, in bytes")
	f.Int32Var(&o.Priority, "priority", 0, "priority among the tenant's own jobs, -100 to 100; higher runs first")
	f.StringVar(&o.Tenant, "tenant", "",
		"tenant that owns the work (default: the token's tenant, if it has only one)")
	f.Var((*poolFlag)(&o.Pool), poolName, poolUsage)
	f.StringVar(&o.Kind, "kind", "",
		"job kind: standard, or stress for one unverified, unpaid replica (requires the operator or admin role)")
	AddBoundFlags(o, c)
	f.Uint32Var(&o.Value, "value", 0,
		"weight of each job in the allowance for wrong results, 1 to 1000: one wrong result counts as this many; a higher value causes more checks")
	f.BoolVar(&o.InTurn, "in-turn", false,
		"assign each replica only after the previous result has arrived; slower, but makes collusion harder")
	f.Uint64Var(&o.MaxOutput, "max-output", 0,
		"maximum size of each output, in bytes (default: the job's memory, or the deployment's limit if that is lower)")
	f.StringVar(&o.Title, "title", "",
		"public title that workers show to their owners, at most 80 characters; names and labels stay private")
	f.StringArrayVar(&o.Labels, "label", nil, "attach a label, as KEY=VALUE (repeatable)")
	f.StringVar(&o.RequestID, "request-id", "",
		"idempotency key; repeating a submission with the same key returns the original ID")
	cmdline.GroupFlags(c, "Resource", "fuel", "time-limit", "min-tier", "min-memory", "max-output")
	cmdline.GroupFlags(c, "Verification", "kind", "redundancy", "max-wrong-per-million", "value", "in-turn")
	cmdline.GroupFlags(c, "Submission", "priority", "tenant", poolName, "title", "label", "request-id")
}

// AddPipelineFlags adds the flags of a command that submits a pipeline. They include those of addJobFlags.
func AddPipelineFlags(o *submit.Options, c *cobra.Command, poolName string) {
	c.Flags().BoolVar(&o.NoReuse, "no-reuse", false,
		"compute every chunk, even if an earlier run has verified the same one or is computing it")
	addJobFlags(o, c, poolName)
	cmdline.GroupFlags(c, "Submission", "no-reuse")
}

// AddBoundFlags adds only the flags for the bound on wrong results and for the number of replicas.
func AddBoundFlags(o *submit.Options, c *cobra.Command) {
	c.Flags().Uint32Var(&o.Redundancy, "redundancy", 0,
		"number of replicas that each job starts with; at least that of the deployment's policy, or 1 for a pipeline with --max-wrong-per-million")
	c.Flags().Uint32Var(&o.MaxWrong, "max-wrong-per-million", 0,
		"complete a pipeline only when the referee's sample shows that fewer chunks per million are wrong; for a single job, lower the deployment's allowance")
}

// addOverrideFlags adds the flags of "shardy pipeline submit", which takes all other options from its file.
func addOverrideFlags(o *submit.Options, c *cobra.Command) {
	c.Flags().Var((*poolFlag)(&o.Pool), "pool", poolUsage)
	AddBoundFlags(o, c)
}

// overrideArguments returns the flags of addOverrideFlags as they would be typed, with a leading space.
func overrideArguments(o *submit.Options) string {
	text := poolFlag(o.Pool).argument()
	if o.Redundancy > 0 {
		text += fmt.Sprint(" --redundancy ", o.Redundancy)
	}
	if o.MaxWrong > 0 {
		text += fmt.Sprint(" --max-wrong-per-million ", o.MaxWrong)
	}
	return text
}

// poolFlag is the value of --pool. It refuses an empty name, so that an unset shell variable cannot lift the restriction.
type poolFlag string

const poolUsage = "`name` of the pool whose members alone may compute the work (default: the tenant's pool, if it has one)"

func (p *poolFlag) String() string { return string(*p) }

func (p *poolFlag) Type() string { return "string" }

func (p *poolFlag) Set(name string) error {
	*p = poolFlag(name)
	return pool.CheckName(name)
}

// argument returns the flag as a part of a command line.
func (p poolFlag) argument() string {
	if p == "" {
		return ""
	}
	return " --pool " + string(p)
}

// segmentFlag is the value of --segment.
type segmentFlag struct {
	text    string // empty if the flag is not set
	options *submit.Options
}

func (s *segmentFlag) String() string { return s.text }

func (s *segmentFlag) Type() string { return "duration" }

func (s *segmentFlag) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > maxTimeLimit {
		return errors.New("want a duration with a unit, such as 30s or 5m, or 0 for no segments")
	}
	s.text = text
	s.options.SegmentFuel = new(uint64(d) * fuelPerNanosecond)
	return nil
}

// addSegmentFlag follows addJobFlags. The work of a command without this flag always runs whole.
func addSegmentFlag(o *submit.Options, c *cobra.Command) {
	c.Flags().Lookup("time-limit").Value.(*timeLimit).used = &o.Timed
	c.Flags().Var(&segmentFlag{options: o}, "segment",
		"upload a program's state for other workers at this interval, or later if it is large; 0 for never (default: 2m if --time-limit exceeds 5m)")
	cmdline.GroupFlags(c, "Resource", "segment")
}

// credentialsFlag is the value of --credentials.
type credentialsFlag submit.CredentialAction

const credentialsUsage = "`action` if the run would send what looks like a credential: " +
	"warn (the default); refuse, which also searches all of a large input; or send, which omits no file of a package"

func (c *credentialsFlag) String() string { return string(*c) }

func (c *credentialsFlag) Type() string { return "string" }

func (c *credentialsFlag) Set(text string) error {
	*c = credentialsFlag(text)
	switch submit.CredentialAction(text) {
	case submit.CredentialsWarn, submit.CredentialsRefuse, submit.CredentialsSend:
		return nil
	}
	return errors.New("want warn, refuse or send")
}
