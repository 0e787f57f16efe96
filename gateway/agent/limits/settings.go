package limits

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"runtime"
	"slices"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/gateway/written/flagvalue"
)

const (
	mebibyte     = 1 << 20
	maxFileBytes = 64 << 10
	maxMiB       = 1 << 40
	// minCPUShare keeps the speed of tasks within the range that an orchestrator allows for a benchmark result.
	minCPUShare = 10
)

// Settings are the choices that the machine's owner can change while the worker runs. The JSON names are the flags'.
type Settings struct {
	Sandboxes   int    `json:"sandboxes"`
	CPUShare    int    `json:"cpu-share"`
	TotalMemory uint64 `json:"total-memory"`
	OnlyIdle    bool   `json:"only-idle"`
	OnBattery   bool   `json:"on-battery"`
	Hours       string `json:"hours"`
	MonthlyData uint64 `json:"monthly-data"`
	AgentSettings
	// Operators holds values of --operator. It is no flag: the worker serves those of the command line too.
	Operators []string `json:"operators,omitempty"`
}

// AgentSettings are the settings whose change makes the worker connect to its operators again.
type AgentSettings struct {
	Memory      uint64 `json:"memory"`
	CacheSize   uint64 `json:"cache-size"`
	DisplayName string `json:"display-name"`
	Payout      string `json:"payout"`

	machineMemory uint64 // in MiB; 0 if it is unknown, or if the owner has set Memory
}

// SandboxMiB returns the memory that a module can have in every sandbox, which must also suffice for the benchmark.
func (s AgentSettings) SandboxMiB() uint64 { return max(s.Memory, 64) }

// CacheBytes returns the limit of each of n operators' caches. The default holds the shared data of two jobs, which can
// each be as large as a task's memory. For the large tasks, it holds that of two usual jobs or of the largest one.
func (s Settings) CacheBytes(n int) int64 {
	if s.CacheSize == 0 {
		usual, largest := min(s.TaskMiB(1), blocks.MaxSmallShared/mebibyte), min(s.TaskMiB(1), sandbox.MaxShared/mebibyte)
		return int64(max(1024, 2*s.Memory, 2*usual, largest)) * mebibyte
	}
	return int64(s.CacheSize) * mebibyte / int64(max(n, 1))
}

// SaveBytes returns the space for an operator's saved tasks beyond CacheBytes. By default that is enough for a save of
// each sandbox, and for one more while it is being replaced.
func (s Settings) SaveBytes() int64 {
	if s.CacheSize > 0 {
		return 0
	}
	running := uint64(s.Sandboxes) * s.Memory
	largest := s.TaskMiB(1)
	if largest > s.Memory {
		running = max(running, min(uint64(s.Sandboxes)*largest, s.Budget(1).TotalMiB/2))
	}
	return int64(running+largest) * mebibyte
}

// Register adds a flag for each setting, and sets s to the defaults.
func (s *Settings) Register(flags *pflag.FlagSet) {
	flags.IntVar(&s.Sandboxes, "sandboxes", runtime.GOMAXPROCS(0),
		"number of tasks to run concurrently, each in its own process")
	flags.IntVar(&s.CPUShare, "cpu-share", 100, "percentage of the time for which each sandbox computes, from 10 to 100")
	flags.Uint64Var(&s.TotalMemory, "total-memory", 0,
		"memory budget of the whole worker, in MiB, which limits the number of sandboxes; 0 means no limit")
	flags.BoolVar(&s.OnlyIdle, "only-idle", false, "pause while other programs use the CPU")
	flags.BoolVar(&s.OnBattery, "on-battery", false, "also compute on battery power")
	flags.StringVar(&s.Hours, "hours", "", "local times at which to compute, such as "+hoursExample+" (default: always)")
	flags.Uint64Var(&s.MonthlyData, "monthly-data", 0,
		"data to send and receive per calendar month, in MiB; 0 means no limit")
	flags.Uint64Var(&s.Memory, "memory", 512,
		"memory available to each task, in MiB; unless it is set, tasks of up to 3584 run too, as far as they fit into "+
			"--total-memory or half of the machine's memory")
	flags.Uint64Var(&s.CacheSize, "cache-size", 0,
		"disk space for all caches and saved tasks together, in MiB (default: for each operator, twice a task's memory "+
			"but at least 1024, and space to save each sandbox)")
	flags.StringVar(&s.DisplayName, "display-name", "",
		"name for the operator's public leaderboard, at most 32 characters; start without it to withdraw the name")
	flags.StringVar(&s.Payout, "payout", "",
		"address to which the worker forwards its whole balance; \"shardy-worker address\" or \"shardy ledger address\" "+
			"prints one")
}

// A Source combines the command line with the settings file.
type Source struct {
	Flags    Settings
	Given    func(flag string) bool // reports whether the flag is on the command line, which overrides the file
	File     string
	Required bool                 // the file must exist
	Check    func(Settings) error // validates the operators and the payout
	Browser  bool                 // a browser computes too, whose use of resources is unknown

	MachineMemory uint64 // see the function of that name
}

// defaults returns the settings that apply without a file.
func (src Source) defaults() Settings {
	s := src.Flags
	if src.MachineMemory > 0 && !src.Given("memory") {
		s.machineMemory = src.MachineMemory
	}
	return s
}

// Load returns the valid settings. overridden lists the fields of the file that have no effect.
func (src Source) Load() (s Settings, overridden []string, err error) {
	data, err := written.File(src.File, maxFileBytes)
	if errors.Is(err, fs.ErrNotExist) && !src.Required {
		return src.defaults(), nil, src.validate(src.Flags)
	}
	if err != nil {
		return s, nil, err
	}
	s, overridden, err = src.parse(data)
	if err != nil {
		return s, nil, fmt.Errorf("%s: %w", src.File, err)
	}
	return s, overridden, src.validate(s)
}

func (src Source) parse(data []byte) (s Settings, overridden []string, err error) {
	fields, err := written.Fields(data)
	if err != nil {
		return s, nil, err
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	s.Register(flags)
	flags.StringArrayVar(&s.Operators, "operators", nil, "")
	s = src.defaults()
	if _, set := fields["memory"]; set {
		s.machineMemory = 0
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		field := fields[name]
		flag := flags.Lookup(name)
		switch {
		case flag == nil:
			err = errors.New("unknown setting; want sandboxes, cpu-share, total-memory, only-idle, on-battery, " +
				"hours, monthly-data, memory, cache-size, display-name, payout or operators")
		case src.Given(name):
			overridden = append(overridden, name)
		default:
			flagvalue.ReadNumber(flag)
			err = flagvalue.SetJSON(flag.Value, field.Value)
		}
		if err != nil {
			return s, nil, fmt.Errorf("line %d: %q: %w", field.Line, name, err)
		}
	}
	return s, overridden, nil
}

func (src Source) validate(s Settings) error {
	switch {
	case s.Sandboxes < 1 || s.Sandboxes > 4096:
		return fmt.Errorf("%d sandboxes, want 1 to 4096", s.Sandboxes)
	case s.CPUShare < minCPUShare || s.CPUShare > 100:
		return fmt.Errorf("cpu-share %d: must be %d to 100 percent", s.CPUShare, minCPUShare)
	case s.Memory < 1 || s.Memory > 4096:
		return fmt.Errorf("%s %d: must be 1 to 4096 MiB", src.name("memory"), s.Memory)
	case max(s.TotalMemory, s.MonthlyData, s.CacheSize) > maxMiB:
		return fmt.Errorf("total-memory, monthly-data and cache-size must be at most %d MiB", uint64(maxMiB))
	case s.MaxOperators() == 0:
		return fmt.Errorf("total-memory %d: one sandbox with --memory %d needs %d MiB; raise it, or lower --memory",
			s.TotalMemory, s.SandboxMiB(), agentMemory+sandboxMemory(s.SandboxMiB()))
	case src.Browser && (s.CPUShare < 100 || s.OnlyIdle || s.TotalMemory > 0 || s.MonthlyData > 0):
		return errors.New("cpu-share, only-idle, total-memory and monthly-data cannot limit --gpu browser")
	}
	if err := safetext.DisplayName.Check(s.DisplayName); err != nil {
		return fmt.Errorf("%s: %w", src.name("display-name"), err)
	}
	if _, err := parseHours(s.Hours); err != nil {
		return err
	}
	return src.Check(s)
}

// name returns a setting's name as its owner wrote it.
func (src Source) name(setting string) string {
	if src.Given(setting) {
		return "--" + setting
	}
	return setting
}
