package limits

import (
	"testing"
	"testing/fstest"

	"github.com/spf13/pflag"
)

func TestLargestTaskFollowsTheMachineAndTheOwner(t *testing.T) {
	for _, c := range []struct {
		machine    uint64
		file, flag string
		operators  int
		want       uint64
	}{
		{machine: 0, file: `{}`, want: 512},
		{machine: 2000, file: `{}`, want: 512},
		{machine: 12_000, file: `{}`, want: 2816},
		{machine: 64_000, file: `{}`, want: 3584},
		{machine: 64_000, file: `{"memory": 512}`, want: 512},
		{machine: 64_000, file: `{}`, flag: "memory", want: 512},
		{machine: 64_000, file: `{"total-memory": 4500}`, want: 2048},
		{machine: 64_000, file: `{"total-memory": 4500}`, operators: 2, want: 1280},
		{machine: 3000, file: `{"total-memory": 64000}`, want: 1280},
	} {
		src := Source{MachineMemory: c.machine, Given: func(flag string) bool { return flag == c.flag }}
		src.Flags.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
		s, _, err := src.parse([]byte(c.file))
		if got := s.TaskMiB(c.operators); err != nil || got != c.want {
			t.Errorf("%+v: got %d, %v", c, got, err)
		}
	}
}

func TestControlGroupLimitsTheMemory(t *testing.T) {
	root := fstest.MapFS{
		"proc/self/cgroup":             {Data: []byte("0::/a/b\n")},
		"sys/fs/cgroup/a/b/memory.max": {Data: []byte("max\n")},
		"sys/fs/cgroup/a/memory.max":   {Data: []byte("4096\n")},
	}
	if got := withinControlGroup(root, 1<<30); got != 4096 {
		t.Errorf("got %d", got)
	}
}

func TestLargeContentNeedsSpaceForItsCopy(t *testing.T) {
	for file, want := range map[string]uint64{
		`{}`:                                     0,
		`{"memory": 3000}`:                       0,
		`{"total-memory": 4500}`:                 0,
		`{"memory": 1024, "total-memory": 2368}`: 0,
		`{"memory": 3000, "total-memory": 6400}`: 0,
		`{"memory": 3000, "total-memory": 4500}`: 64 << 20,
	} {
		src := Source{MachineMemory: 64_000, Given: func(string) bool { return false }}
		src.Flags.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
		s, _, err := src.parse([]byte(file))
		if got := s.MaxContent(1); err != nil || got != want {
			t.Errorf("%s: got %d, %v; want %d", file, got, err, want)
		}
	}
}
