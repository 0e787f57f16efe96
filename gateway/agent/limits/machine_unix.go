//go:build unix

package limits

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/shardy-network/orchestrator/gateway/written"
)

func endedChildrenSeconds() float64 {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &used) // It fails only for invalid arguments.
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
}

func onBattery() bool {
	if runtime.GOOS != "darwin" {
		return discharging(os.DirFS("/sys/class/power_supply"))
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "/usr/bin/pmset", "-g", "ps").Output()
	return strings.Contains(string(out), "'Battery Power'")
}

// discharging reports whether Linux lists a discharging battery and no connected charger.
func discharging(supplies fs.FS) (found bool) {
	entries, _ := fs.ReadDir(supplies, ".") // A machine without the directory has no battery.
	for _, e := range entries {
		read := func(name string) string {
			data, _ := fs.ReadFile(supplies, path.Join(e.Name(), name)) // Most attributes are optional.
			return strings.TrimSpace(string(data))
		}
		switch {
		case read("scope") == "Device": // It powers a peripheral, such as a mouse.
		case read("type") == "Battery":
			found = found || read("status") == "Discharging"
		case read("online") == "1":
			return false
		}
	}
	return found
}

// Zone returns the current time zone. Go reads time.Local only once, but a laptop travels.
func (*LocalMachine) Zone() *time.Location {
	if _, fixed := os.LookupEnv("TZ"); fixed {
		return time.Local
	}
	data, _ := written.File("/etc/localtime", 1<<20) // Missing data fails in the next step.
	zone, err := time.LoadLocationFromTZData("Local", data)
	if err != nil {
		return time.Local
	}
	return zone
}
