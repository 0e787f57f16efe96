package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// config holds the flags of one run. A flag that the baseline executable (see -compare) also
// accepts has the same meaning in both programs.
type config struct {
	mode       string
	modeGiven  bool
	window     int
	rate       float64
	warm       time.Duration
	dur        time.Duration
	drain      time.Duration
	uniform    bool
	variant    string
	keep       bool
	data       string
	serverDir  string
	replay     bool
	requestIDs bool
	attest     bool
	stream     bool
	allowance  bool
	mesh       int
	share      float64
	agents     int
	profile    string
	compare    string
	pairs      int
	n          int
	open       int
	past       int
	procs      int
	nodes      int
	ringers    bool
	fleet      fleetConfig
	content    contentConfig
	history    historyConfig
	apart      bool
	lean       int
	tokens     bool

	// The remaining fields are set only in child processes.
	role   string
	id     int
	addr   string
	dir    string
	hold   time.Duration
	run    string
	count  int
	log    string
	node   string
	shared string
}

var modes = []string{
	"sat", "open", "idle", "restart", "reassign", "replay", "takeover", "growth", "startup", "fleet", "content", "history", "table",
}

var errFlag = errors.New("invalid flag")

func (c *config) flags(out io.Writer) *flag.FlagSet {
	f := flag.NewFlagSet("shardy-bench", flag.ContinueOnError)
	f.SetOutput(out)
	f.StringVar(&c.mode, "mode", "sat", "measurement to run; sat is a closed loop and open is an open loop: "+strings.Join(modes, " | "))
	f.IntVar(&c.window, "window", 512, "number of jobs in flight (modes sat and replay)")
	f.Float64Var(&c.rate, "rate", 200, "mean jobs per second, with Poisson arrivals (modes open and reassign)")
	f.DurationVar(&c.warm, "warm", 2*time.Second, "warm-up time before the measurement")
	f.DurationVar(&c.dur, "dur", 8*time.Second, "duration of the measurement; in mode fleet, the time for which the pipeline has work for all workers")
	f.DurationVar(&c.drain, "drain", 10*time.Second, "how long to wait for the last verdicts; in mode history, for the last payments and drops, by default 15m")
	f.BoolVar(&c.uniform, "uniform", false, "submit jobs at fixed intervals instead of with Poisson arrivals (mode open)")
	f.StringVar(&c.variant, "variant", "", "label for the result (default: derived from the flags)")
	f.BoolVar(&c.keep, "keep", false, "keep the run's data directory")
	f.StringVar(&c.data, "data", "data", "directory in which the run's data directory is created")
	f.StringVar(&c.serverDir, "folder", "", "server data directory, which is kept and may come from an earlier run (default: a new one)")
	f.BoolVar(&c.replay, "replay", true, "also replay the log and rebuild the read model (mode growth)")
	f.BoolVar(&c.requestIDs, "request-ids", false, "give jobs request ids, so that their job ids are hashes, like those of a pipeline's jobs")
	f.BoolVar(&c.attest, "attest", true, "require a signature on every result")
	f.BoolVar(&c.stream, "stream", true, "submit jobs and receive verdicts on one RunJobs stream; if false, use SubmitJobs and WatchJobs")
	f.BoolVar(&c.allowance, "allowance", false, "give jobs an allowance for wrong results, so that every verdict involves a random draw")
	f.IntVar(&c.mesh, "mesh", 0, "1 runs a ledger on which the server is the only validator and pays for every verified job; 0 runs none")
	f.Float64Var(&c.share, "share", 0, "fraction of the CPUs that settlement may use with -mesh 1; 0 selects the server's default")
	f.IntVar(&c.agents, "agents", 4, "number of connections per worker process")
	f.StringVar(&c.profile, "profile", "", "directory for server profiles: CPU and allocations during the measurement, or the heap in mode idle and at the end of mode history")
	f.StringVar(&c.compare, "compare", "", "path of a baseline benchmark to alternate with (under all loads of mode table unless -mode is set), or \"mesh\", \"allowance\" or \"cluster\" (three nodes) to alternate runs without and with that feature, or \"stalled\" to alternate runs of mode fleet without and with its stalled workers")
	f.IntVar(&c.pairs, "pairs", 2, "number of pairs of runs for -compare")
	f.IntVar(&c.n, "n", 15_000, "number of connections (mode idle), dropped connections (mode reassign) or rounds (mode takeover)")
	f.IntVar(&c.open, "open", 100_000, "number of open jobs (mode restart)")
	f.IntVar(&c.past, "past", 0, "number of jobs to verify in the same data directory before the run")
	f.IntVar(&c.procs, "procs", 4, "number of processes that hold the connections (mode idle)")

	f.IntVar(&c.nodes, "nodes", 1, "number of orchestrator processes; several processes share a separate log server")
	f.IntVar(&c.lean, "lean", 0, "number of a cluster's nodes that keep no read model, as with serve --lean")
	f.BoolVar(&c.tokens, "tokens", false, "require tokens in a cluster, which makes its members index the content of each tenant (modes sat and open)")
	f.BoolVar(&c.apart, "apart", false, "connect each worker process to only one node, so that every job needs a worker of another node")
	c.fleet.flags(f)
	c.content.flags(f)
	c.history.flags(f)

	f.BoolVar(&c.ringers, "ringers", false, "internal; set for child processes")
	f.StringVar(&c.role, "role", "", "internal; set for child processes")
	f.IntVar(&c.id, "id", 0, "internal; set for child processes")
	f.StringVar(&c.addr, "addr", "", "internal; set for child processes")
	f.StringVar(&c.dir, "dir", "", "internal; set for child processes")
	f.DurationVar(&c.hold, "hold", 0, "internal; set for child processes")
	f.StringVar(&c.run, "run", "", "internal; set for child processes")
	f.IntVar(&c.count, "count", 0, "internal; set for child processes")
	f.StringVar(&c.log, "log", "", "internal; set for child processes")
	f.StringVar(&c.node, "node", "", "internal; set for child processes")
	f.StringVar(&c.shared, "shared", "", "internal; set for child processes")
	return f
}

// parse parses and validates the flags.
func parse(args []string, out io.Writer) (config, error) {
	var c config
	f := c.flags(out)
	if err := f.Parse(args); err != nil {
		return c, err
	}
	if f.NArg() > 0 {
		return c, fmt.Errorf("%w: unexpected argument %q", errFlag, f.Arg(0))
	}
	given := map[string]bool{}
	f.Visit(func(set *flag.Flag) { given[set.Name] = true })
	c.modeGiven = given["mode"]
	if c.mode == "history" && !given["drain"] {
		c.drain = 15 * time.Minute
	}
	if !c.modeGiven && c.compare != "" && features[c.compare] == nil {
		c.mode = "table"
	}
	if c.mode == "takeover" && c.nodes == 1 {
		c.nodes = 3
	}
	return c, c.validate()
}

func (c *config) validate() error {
	for name, bad := range map[string]bool{
		"mode":   !slices.Contains(modes, c.mode),
		"window": c.window < 1 || c.window > 100_000,
		"rate":   c.rate <= 0 || c.rate > 1e6,
		"warm":   c.warm < 0, "dur": c.dur <= 0, "drain": c.drain < 0,
		"mesh":   c.mesh < 0 || c.mesh > 1,
		"share":  c.share != 0 && !(c.share >= 0.01 && c.share <= 1),
		"agents": c.agents < 1 || c.agents > 1000,
		"pairs":  c.pairs < 1,
		"lean":   c.lean < 0 || c.role == "" && c.lean >= c.clusterSize(),
		"tokens": c.tokens && c.role == "" && (c.nodes == 1 || c.mode != "sat" && c.mode != "open"),
		"folder": c.serverDir != "" && (c.nodes > 1 || c.mesh > 0 || c.compare == "mesh"),
		"nodes":  c.nodes < 1 || c.nodes > 9 || c.nodes > 1 && (c.mesh > 0 || !slices.Contains([]string{"sat", "open", "takeover", "fleet"}, c.mode)),
		"n":      c.n < 1 || c.mode == "idle" && c.n < c.procs, "open": c.open < 1, "past": c.past < 0 || c.past > 0 && (c.nodes > 1 || c.mode == "history"), "procs": c.procs < 1,
		"compare": c.compare != "" && c.compare != "stalled" && !slices.Contains([]string{"sat", "open", "table"}, c.mode) ||
			c.compare == "stalled" && (c.mode != "fleet" || c.fleet.stalled == 0) ||
			c.compare == "cluster" && (c.nodes > 1 || c.mesh > 0 || c.past > 0 || c.serverDir != "") ||
			c.mode == "table" && (c.compare == "" || features[c.compare] != nil),
		"shared-mb":    c.content.megabytes < 1 || c.content.megabytes > 250,
		"jobs":         c.history.jobs < 100 || c.history.jobs%tenths != 0,
		"retention":    c.history.retention < time.Second,
		"keep-history": c.history.keep != 0 && c.history.keep < time.Second,
		"session":      c.history.session < time.Second,
		"uplink":       c.content.uplink < 0,
		"workers":      c.mode == "content" && c.role == "" && c.fleet.workers > 500, // Each holds 16 MiB.
	} {
		if bad {
			return fmt.Errorf("%w: -%s", errFlag, name)
		}
	}
	return c.fleet.validate()
}

// hasTokens reports whether the servers require the tokens of benchTokens.
func (c *config) hasTokens() bool { return c.tokens || c.mode == "startup" || c.mode == "history" }

// clusterSize returns the largest number of nodes in any run.
func (c *config) clusterSize() int {
	if c.compare == "cluster" {
		return comparedNodes
	}
	return c.nodes
}

// label returns the value of the result's "variant" field: the -variant flag if it is set, and
// otherwise a summary of the other flags.
func (c *config) label() string {
	if c.variant != "" {
		return c.variant
	}
	label := "attest-" + strconv.FormatBool(c.attest)
	if !c.stream {
		label += " calls"
	}
	if c.requestIDs {
		label += " request-ids"
	}
	if c.mesh > 0 {
		label += " mesh"
	}
	if c.past > 0 {
		label += " past-" + strconv.Itoa(c.past)
	}
	if c.allowance {
		label += " allowance"
	}
	if c.nodes > 1 {
		label += " nodes-" + strconv.Itoa(c.nodes)
	}
	if c.nodes > 1 && c.lean > 0 {
		label += " lean-" + strconv.Itoa(c.lean)
	}
	if c.tokens {
		label += " tokens"
	}
	if c.apart {
		label += " apart"
	}
	return label
}
