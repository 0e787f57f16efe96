package limits

import (
	"io/fs"
	"math/bits"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/shirou/gopsutil/v4/mem"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
)

// Every sandbox can run a task of Settings.Memory. If the owner has not set that, the worker also offers larger tasks,
// of which fewer run at once.

// memoryStep is the unit in MiB in which orchestrators count a large memory.
const memoryStep = 256

// MachineMemory returns the memory in MiB that this process and its children can have, or 0 if that is unknown.
func MachineMemory() uint64 {
	physical, err := mem.VirtualMemory()
	if err != nil || bits.UintSize < 64 { // A small address space has no place for a large task.
		return 0
	}
	return withinControlGroup(os.DirFS("/"), physical.Total) / mebibyte
}

// withinControlGroup lowers a number of bytes to the limits of this process's container or service on Linux.
func withinControlGroup(root fs.FS, bytes uint64) uint64 {
	apply := func(file string) {
		text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", file)) // Most of the files do not exist.
		if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
			bytes = min(bytes, limit)
		}
	}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		_, group, _ := strings.Cut(strings.TrimSpace(line), ":/")
		for ; group != "" && group != "." && group != "/"; group = path.Dir(group) {
			apply(group + "/memory.max")
			apply("memory/" + group + "/memory.limit_in_bytes")
		}
	}
	apply("memory.max")
	apply("memory/memory.limit_in_bytes")
	return bytes
}

// Budget returns the memory for the started tasks of so many operators. Without total-memory, large tasks may take half
// of the machine's.
func (s Settings) Budget(operators int) sharing.Budget {
	small := sandboxMemory(s.SandboxMiB())
	total, reserved := s.machineMemory/2, uint64(agentMemory)
	if s.TotalMemory > 0 {
		total = s.TotalMemory
		reserved += uint64(max(operators-1, 0)) * (agentMemory + small) // Each further operator can run a small task.
	}
	if total == 0 {
		return sharing.Budget{}
	}
	return sharing.Budget{TotalMiB: max(total, reserved+small) - reserved, SmallMiB: small}
}

// TaskMiB returns the memory of the largest task that the worker offers to each of so many operators.
func (s Settings) TaskMiB(operators int) uint64 {
	fits := sharing.LargestTask(min(s.Budget(operators).TotalMiB, s.machineMemory))
	return max(s.Memory, min(fits/memoryStep*memoryStep, link.MaxMemory/mebibyte))
}

// MaxContent returns the limit in bytes that the worker declares for an input, or 0 for none. A limit also keeps large outputs
// and large shared data away, which exist twice, if total-memory has no space for that.
func (s Settings) MaxContent(operators int) uint64 {
	if s.TotalMemory > 0 && s.Budget(operators).TotalMiB < sharing.TaskMiB(s.TaskMiB(operators)*mebibyte) {
		return blocks.MaxWhole
	}
	return 0
}
