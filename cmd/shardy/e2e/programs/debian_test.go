package programs

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// toolchainVersion returns text that changes with everything that `shardy build` contributes to a program.
func toolchainVersion(t testing.TB) string {
	return output(t, "", "", site.Binary, "cc", "-print-sysroot") + output(t, "", "", site.Binary, "cc", "--version") +
		output(t, "../../../../gateway/client/toolchain", "", "sh", "-c",
			"find *.go internal/library/recipes ../../../actors/workload/wasm/memory64/*.go -type f | grep -v test | sort | xargs sha256sum")
}

// findArchive returns the file of a package with its sources, which are called "orig", or with the additions of "debian".
func findArchive(t testing.TB, name, kind string) string {
	pattern := regexp.MustCompile(`/(` + regexp.QuoteMeta(name) + `_.*\.` + kind + `\.tar.*)`)
	return pattern.FindStringSubmatch(readFile(t, "testdata/sources.txt"))[1]
}

// compile returns the directory of a build, which is kept until the source, the command or the version changes.
func (p program) compile(t testing.TB, kind, version string, wrapper ...string) string {
	cache := os.Getenv(cacheVariable)
	var archives []string
	for _, name := range append([]string{p.name}, p.with...) {
		archives = append(archives, findArchive(t, name, "orig"))
	}
	if p.patched {
		archives = append(archives, findArchive(t, p.name, "debian"))
	}
	parent := filepath.Join(cache, p.name, kind)
	dir := filepath.Join(parent, fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(archives, " ")+p.build+version))))
	if _, err := os.Stat(dir + ".complete"); err == nil {
		return dir
	}
	output(t, "", "", "testdata/download.sh", cache)
	output(t, "", "", "rm", "-rf", parent)
	output(t, "", "", "mkdir", "-p", dir)
	for i, subdirectory := range append([]string{"."}, p.with...) {
		output(t, dir, "", "mkdir", "-p", subdirectory)
		output(t, dir, "", "tar", "-C", subdirectory, "--strip-components=1", "-xf", filepath.Join(cache, "archives", archives[i]))
	}
	if p.patched {
		output(t, dir, "", "tar", "-xf", filepath.Join(cache, "archives", archives[len(archives)-1]))
		output(t, dir, "", "sh", "-ec", `for p in $(grep -v '^#' debian/patches/series); do patch -p1 <debian/patches/$p; done`)
	}
	output(t, dir, "", append(wrapper, "sh", "-c", p.build)...)
	output(t, "", "", "touch", dir+".complete")
	return dir
}

// A workload is a program that is ready to run in both forms.
type workload struct {
	program
	dir    string
	native []string // the command
	job    []string // the arguments of `shardy wasm run`
}

func (p program) workload(t testing.TB) workload {
	sources := p.compile(t, "native", output(t, "", "", "gcc", "--version"))
	built := p.compile(t, "job", toolchainVersion(t), site.Binary, "build")
	w := workload{
		program: p,
		dir:     writeFiles(t, p.files),
		native:  []string{filepath.Join(sources, p.binary)},
		job:     []string{filepath.Join(built, p.binary), fmt.Sprint("--memory=", max(p.memory, 256)), "--ok-status=6,10,20"},
	}
	output(t, w.dir, "", "sh", "-c", p.prepare, w.native[0], sources)
	for name := range strings.FieldsSeq(output(t, w.dir, "", "ls")) {
		w.job = append(w.job, "--data="+name+"="+name)
	}
	for arg := range strings.FieldsSeq(p.args) {
		w.native = append(w.native, arg)
		w.job = append(w.job, "--arg="+arg)
	}
	if p.result != "" {
		w.job = append(w.job, "--output-files")
	}
	return w
}

func cpuTime(p *os.ProcessState) time.Duration { return p.UserTime() + p.SystemTime() }

func (w workload) runNative(t testing.TB) (string, time.Duration) {
	input, err := os.Open(filepath.Join(writeFiles(t, map[string]string{"input": w.input}), "input"))
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	c := command(t, w.dir, "", w.native...)
	c.Stdin = input // As in a job, the program can rewind it.
	c.Env = append(os.Environ(), w.env...)
	out, err := c.Output()
	if !slices.Contains([]int{0, 6, 10, 20}, c.ProcessState.ExitCode()) { // GMP-ECM answers with 6, and SAT solvers with 10 or 20.
		t.Fatalf("%v: %v\n%s", w.native, err, out)
	}
	if w.result != "" {
		return readFile(t, w.dir, w.result), cpuTime(c.ProcessState)
	}
	return string(out), cpuTime(c.ProcessState)
}

func (w workload) runJob(t testing.TB) string {
	out := output(t, w.dir, w.input, append([]string{site.Binary, "wasm", "run"}, w.job...)...)
	if w.result != "" {
		return output(t, w.dir, out, "tar", "-xO", w.result)
	}
	return out
}

func TestDebianProgramsGiveNativeResults(t *testing.T) {
	needTools(t)
	for _, p := range slices.Concat(catalog(), largerPrograms(), fortranPrograms()) {
		t.Run(p.name, func(t *testing.T) {
			w := p.workload(t)
			native, took := w.runNative(t)
			t.Logf("the native program wrote %d bytes in %v", len(native), took)
			ignored := regexp.MustCompile(p.ignore)
			checkEqual(t, ignored.ReplaceAllString(w.runJob(t), "$1"), ignored.ReplaceAllString(native, "$1"))
		})
	}
}

// measuredRuns is the number of runs of which a benchmark takes the median. Single runs on a shared machine vary by half.
const measuredRuns = 5

func (w workload) nativeTime(b *testing.B) time.Duration {
	times := make([]time.Duration, measuredRuns)
	for n := range times {
		_, times[n] = w.runNative(b)
	}
	slices.Sort(times)
	return times[measuredRuns/2]
}

// jobTime returns the elapsed time of a run, without admission and compilation. A run has one thread and never waits, so that is
// its CPU time on an idle machine.
func (w workload) jobTime(b *testing.B, engine string) time.Duration {
	args := []string{site.Binary, "wasm", "bench", "--json", "--engine", engine, "--runs", strconv.Itoa(measuredRuns)}
	var result struct {
		Median float64 `json:"median_ms"`
	}
	if err := json.Unmarshal([]byte(output(b, w.dir, w.input, append(args, w.job...)...)), &result); err != nil {
		b.Fatal(err)
	}
	return time.Duration(result.Median * float64(time.Millisecond))
}

// BenchmarkAgainstNative reports each program's time as a multiple of its native CPU time, which it measures just before.
// E2E_BINARY must name a binary with wasmtime.
func BenchmarkAgainstNative(b *testing.B) { measureAgainstNative(b, catalog()) }

func BenchmarkAgainstGfortran(b *testing.B) { measureAgainstNative(b, fortranPrograms()) }

func measureAgainstNative(b *testing.B, programs []program) {
	needTools(b)
	for _, engine := range []string{"wazero", "wasmtime"} {
		var logSum, count float64
		for _, p := range programs {
			b.Run(engine+"/"+p.name, func(b *testing.B) {
				w := p.workload(b)
				var job, native time.Duration
				for b.Loop() {
					native += w.nativeTime(b)
					job += w.jobTime(b, engine)
				}
				ratio := job.Seconds() / native.Seconds()
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(ratio, "times-native")
				logSum += math.Log(ratio)
				count++
			})
		}
		if count > 0 {
			fmt.Printf("%s: the geometric mean of %.0f programs is %.2f\n", engine, count, math.Exp(logSum/count))
		}
	}
}
