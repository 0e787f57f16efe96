package guest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"runtime"
	"slices"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/written"
)

const (
	mebibyte     = 1 << 20
	maxFileBytes = 64 << 10
	maxMiB       = 1 << 40
	// minCPUShare keeps the speed of tasks within the range that an orchestrator allows for a benchmark result.
	minCPUShare = 10
)

// Settings are the limits that the machine's owner can change while the worker runs. The JSON names are the flags'.
type Settings struct {
	Sandboxes   int    `json:"sandboxes"`
	CPUShare    int    `json:"cpu-share"`
	TotalMemory uint64 `json:"total-memory"`
	OnlyIdle    bool   `json:"only-idle"`
	OnBattery   bool   `json:"on-battery"`
	Hours       string `json:"hours"`
	MonthlyData uint64 `json:"monthly-data"`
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
}

// A Source combines the command line with the settings file.
type Source struct {
	Flags      Settings
	Given      func(flag string) bool // reports whether the flag is on the command line, which overrides the file
	File       string
	Required   bool   // the file must exist
	TaskMemory uint64 // in MiB
	Browser    bool   // a browser computes too, whose use of resources is unknown
}

// Load returns the valid settings. overridden lists the fields of the file that have no effect.
func (src Source) Load() (s Settings, overridden []string, err error) {
	data, err := written.File(src.File, maxFileBytes)
	if errors.Is(err, fs.ErrNotExist) && !src.Required {
		return src.Flags, nil, src.validate(src.Flags)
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
	s = src.Flags
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		field := fields[name]
		flag := flags.Lookup(name)
		switch {
		case flag == nil:
			err = errors.New("unknown setting; want sandboxes, cpu-share, total-memory, only-idle, on-battery, " +
				"hours or monthly-data")
		case src.Given(name):
			overridden = append(overridden, name)
		default:
			cmdline.ReadNumber(flag)
			err = cmdline.SetJSON(flag.Value, field.Value)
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
	case s.TotalMemory > maxMiB || s.MonthlyData > maxMiB:
		return fmt.Errorf("total-memory and monthly-data must be at most %d MiB", uint64(maxMiB))
	case s.cores(src.TaskMemory, 1) == 0:
		return fmt.Errorf("total-memory %d: one sandbox with --memory %d needs %d MiB; raise it, or lower --memory",
			s.TotalMemory, src.TaskMemory, agentMemory+sandboxMemory(src.TaskMemory))
	case src.Browser && (s.CPUShare < 100 || s.OnlyIdle || s.TotalMemory > 0 || s.MonthlyData > 0):
		return errors.New("cpu-share, only-idle, total-memory and monthly-data cannot limit --gpu browser")
	}
	_, err := parseHours(s.Hours)
	return err
}
