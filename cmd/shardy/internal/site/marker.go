package site

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// MarkedRun is a pipeline whose module, chunks and outputs contain random bytes, which no store can compress.
type MarkedRun struct {
	ID      string
	args    []string
	output  string
	want    []byte
	markers [][]byte
}

// NewMarkedRun prepares a run with small chunks, which are staged or packed, and a large one.
func (s *Site) NewMarkedRun(rng *rand.Rand, flags ...string) *MarkedRun {
	s.Helper()
	return s.NewLongMarkedRun(rng, 0, flags...)
}

// NewLongMarkedRun is like NewMarkedRun, but adds further small chunks to the three. In a run with a bound, the
// referee would otherwise compute every chunk before its verdict, because no two have similar fuel.
func (s *Site) NewLongMarkedRun(rng *rand.Rand, further int, flags ...string) *MarkedRun {
	s.Helper()
	r := &MarkedRun{output: filepath.Join(s.TempDir(), "output")}
	marked := func(size int) []byte {
		data := make([]byte, size)
		for i := range data {
			data[i] = byte(128 + rng.IntN(128)) // The program copies these bytes unchanged.
		}
		r.markers = append(r.markers, data[size/2:][:24])
		return data
	}
	title := marked(1 << 10)
	var input []byte
	for _, size := range append(slices.Repeat([]int{300}, 1+further), 5000, 100_000) {
		line := append(marked(size), '\n')
		input, r.want = append(input, line...), slices.Concat(r.want, title, line)
	}
	program, err := os.ReadFile("../../../../actors/workload/wasm/link/testdata/echo.wasm")
	s.Must(err)
	r.args = []string{
		"run", s.WriteFile("echo.wasm", program), "--input", s.WriteFile("input", input), "--split", "lines", "--chunk-size", "1",
		"--data", "title=" + s.WriteFile("title", title), "--output", r.output, "--json", "--timeout", Timeout(time.Minute).String(),
	}
	r.args = append(r.args, flags...)
	return r
}

// RunMarked submits the pipeline and checks its output.
func (s *Site) RunMarked(r *MarkedRun) {
	s.Helper()
	var done struct{ ID string }
	s.MustRun(r.args...).JSON(s.T, &done)
	r.ID = done.ID
	if got, err := os.ReadFile(r.output); err != nil || !bytes.Equal(got, r.want) {
		s.Fatalf("the output has %d bytes, want %d: %v", len(got), len(r.want), err)
	}
}

// Args returns the arguments of the run's command.
func (r *MarkedRun) Args() []string { return r.args }

// FindMarkers returns the number of the run's markers that some file below the directories has, and those files.
func (s *Site) FindMarkers(r *MarkedRun, dirs ...string) (found int, files []string) {
	s.Helper()
	seen := map[int]bool{}
	for _, dir := range dirs {
		s.Must(filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			var data []byte
			if err == nil && d.Type().IsRegular() {
				data, err = os.ReadFile(path)
			}
			for i, marker := range r.markers {
				if bytes.Contains(data, marker) {
					seen[i], files = true, append(files, path)
				}
			}
			if errors.Is(err, fs.ErrNotExist) { // A running process has removed it.
				return nil
			}
			return err
		}))
	}
	return len(seen), slices.Compact(files)
}

// DeleteMarked deletes the run's pipeline, and checks that its markers leave the directories and
// that the commands which need its content say why they fail.
func (s *Site) DeleteMarked(r *MarkedRun, dirs ...string) {
	s.Helper()
	if found, files := s.FindMarkers(r, dirs...); found != len(r.markers) {
		s.Fatalf("before the deletion, only %d markers are stored, in %v", found, files)
	}
	s.AwaitListed(r.ID, "job", "list", "--pipeline", r.ID)
	var list struct{ Jobs []struct{ ID string } }
	s.MustRun("job", "list", "--pipeline", r.ID, "--json").JSON(s.T, &list)
	s.Log(s.MustRun("pipeline", "delete", r.ID, "--yes", "--timeout", Timeout(time.Minute).String()).Out)
	if _, files := s.FindMarkers(r, dirs...); len(files) > 0 {
		s.Errorf("after the deletion, markers remain in %v", files)
	}
	job, bundle := list.Jobs[0].ID, filepath.Join(s.TempDir(), "bundle")
	s.MustRun("audit", "bundle", job, "--no-content", "-o", bundle)
	for _, c := range []struct {
		code int
		args []string
	}{
		{4, []string{"pipeline", "output", r.ID}},
		{4, []string{"job", "result", job}},
		{4, []string{"audit", "bundle", job, "-o", bundle + "2"}},
		{0, []string{"audit", "explain", job}},
		{0, []string{"audit", "check", bundle}},
		{1, []string{"audit", "check", bundle, "--rerun"}},
	} {
		if got := s.Shardy(c.args...); got.Code != c.code || !strings.Contains(got.Out+got.ErrOut, "the content was deleted at 20") {
			s.Errorf("%v: exit %d, want %d and the deletion's time\n%s%s", c.args, got.Code, c.code, got.Out, got.ErrOut)
		}
	}
}

// CheckAuditCountsDeleted replays a stopped log with its content. args select the log and the blob store.
func (s *Site) CheckAuditCountsDeleted(args ...string) {
	s.Helper()
	var report struct{ Evidence struct{ Blobs, Deleted int } }
	s.MustRun(append([]string{"audit", "replay", "--json"}, args...)...).JSON(s.T, &report)
	if report.Evidence.Blobs == 0 || report.Evidence.Deleted == 0 {
		s.Errorf("the audit counts %+v", report.Evidence)
	}
}
