package federation

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/mesh/consensus/rogue"
)

// byzantineEnv names the environment variable that makes the test binary run as a Byzantine
// validator instead of running tests. Its value is a rogue.Config in JSON.
const byzantineEnv = "SHARDY_E2E_VILLAIN"

func init() {
	if config := os.Getenv(byzantineEnv); config != "" {
		if err := byzantineMain(config); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

// byzantineMain runs a Byzantine validator and executes commands from stdin until EOF. The commands
// are "on VICE" and "off VICE", which switch a [rogue.Vice], and "counts". After each command it
// prints its misbehaviour counters as a line of JSON.
func byzantineMain(config string) error {
	var c rogue.Config
	if err := json.Unmarshal([]byte(config), &c); err != nil {
		return err
	}
	r, err := rogue.Open(c)
	if err != nil {
		return err
	}
	defer r.Close()
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		verb, vice, _ := strings.Cut(in.Text(), " ")
		if verb == "on" || verb == "off" {
			if err := r.Set(rogue.Vice(vice), verb == "on"); err != nil {
				return err
			}
		}
		if err := json.NewEncoder(os.Stdout).Encode(r.Counts()); err != nil {
			return err
		}
	}
	return in.Err()
}

// byzantineValidator is a process that runs byzantineMain with an operator's key and address.
type byzantineValidator struct {
	*operator
	process *exec.Cmd
	mu      sync.Mutex
	in      io.WriteCloser
	out     *bufio.Scanner
}

// startByzantine starts a Byzantine validator in place of m's orchestrator.
func (f *federation) startByzantine(m *operator) *byzantineValidator {
	f.Helper()
	c := rogue.Config{Key: m.key, Genesis: f.genesis, Dir: filepath.Join(m.Dir, "rogue"), Listen: m.mesh, Heartbeat: heartbeat()}
	for _, other := range f.operators {
		if other != m {
			c.Bootstrap = append(c.Bootstrap, other.address())
		}
	}
	config, err := json.Marshal(c)
	f.must(err)
	v := &byzantineValidator{operator: m, process: exec.Command(os.Args[0])}
	v.process.Env = append(os.Environ(), byzantineEnv+"="+string(config))
	log, err := os.Create(filepath.Join(m.LogDir, "villain.log"))
	f.must(err)
	v.process.Stderr = log
	v.in, err = v.process.StdinPipe()
	f.must(err)
	out, err := v.process.StdoutPipe()
	f.must(err)
	v.out = bufio.NewScanner(out)
	f.must(v.process.Start())
	f.must(log.Close()) // The child has its own descriptor.
	f.byzantineCount++
	f.Cleanup(func() {
		_ = v.in.Close()
		_ = v.process.Process.Kill()
		_ = v.process.Wait() // The error only reports the kill.
	})
	return v
}

// send sends a command to the process and returns its misbehaviour counters.
func (v *byzantineValidator) send(command string) map[string]int64 {
	v.Helper()
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, err := fmt.Fprintln(v.in, command); err != nil {
		v.Fatalf("the Byzantine validator has exited: %v", err)
	}
	if !v.out.Scan() {
		v.Fatal("the Byzantine validator has exited")
	}
	var counts map[string]int64
	v.Must(json.Unmarshal(v.out.Bytes(), &counts))
	return counts
}

// awaitCount waits until counter exceeds its value in before by at least times.
func (v *byzantineValidator) awaitCount(counter string, times int64, before map[string]int64) {
	v.Helper()
	v.Poll("the Byzantine validator has sent enough "+counter, func() bool { return v.send("counts")[counter] >= before[counter]+times })
}
