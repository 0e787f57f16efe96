package sharing

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// The worker's systemd unit has the lowest CPU weight. Linux applies that before any priority of a process or session,
// so a benchmark on a busy machine would fail unless the weight rose with it.
const (
	serviceUnit  = "shardy-worker.service"
	lowestWeight = "1\n"
	normalWeight = "100\n"
)

const maxKernelFile = 64 << 10 // bytes

// A serviceWeight controls the CPU weight of the worker's unit. The zero value does nothing.
type serviceWeight struct {
	file   string
	urgent bool
	raised bool
}

// findServiceWeight returns the zero value unless this process runs as the service. root is the directory that contains
// proc and sys.
func findServiceWeight(root string) serviceWeight {
	groups, _ := written.File(filepath.Join(root, "proc/self/cgroup"), maxKernelFile) // Only Linux has this file.
	for line := range strings.Lines(string(groups)) {
		group, unified := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if unified && filepath.Base(group) == serviceUnit {
			return serviceWeight{file: filepath.Join(root, "sys/fs/cgroup", group, "cpu.weight")}
		}
	}
	return serviceWeight{}
}

// setUrgent raises or restores the weight. It keeps any other weight that the machine's owner has chosen.
func (w *serviceWeight) setUrgent(urgent bool) {
	if w.file == "" || w.urgent == urgent {
		return
	}
	w.urgent = urgent
	if urgent {
		w.raised = w.replace(lowestWeight, normalWeight)
	} else if w.raised {
		w.replace(normalWeight, lowestWeight)
	}
}

// replace reports whether it has changed the weight. The file is missing if systemd gives users no control of the CPU,
// and the unit's weight then has no effect.
func (w *serviceWeight) replace(from, to string) bool {
	current, err := written.File(w.file, maxKernelFile)
	return err == nil && string(current) == from && os.WriteFile(w.file, []byte(to), 0) == nil
}

// runsUrgentCall reports whether one of the member's calls is exempt from the low priority.
func (m *Member) runsUrgentCall() bool {
	return slices.ContainsFunc(m.calls, func(c *call) bool { return c.Runs && c.Preferred })
}
