package toolchain

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// configure hides what a compiler prints, and takes its failure for the absence of a library. Under `shardy build`, the build
// of a library therefore reports to that command instead, through two files in the directory that reportVariable names.
const (
	reportVariable = "SHARDY_BUILD_REPORT"
	progressFile   = "progress"
	failureFile    = "failure"

	maxReportBytes   = 1 << 20
	progressInterval = 200 * time.Millisecond
)

// A report is the compiler's side.
type report struct {
	progress io.Writer
	close    func()
	fail     func(error) error // It records a failure, and returns it.
}

// openReport returns the earlier failure of the same `shardy build`, if any, so that each command does not try again. Outside
// such a build, progress goes to messages. A quiet report shows it only after a failure.
func openReport(messages io.Writer, quiet bool) (report, error) {
	dir := os.Getenv(reportVariable)
	if dir == "" || !exists(dir) {
		var held bytes.Buffer
		r := report{progress: messages, close: func() {}}
		r.fail = func(err error) error { return errors.Join(err, flush(&held, messages)) }
		if quiet {
			r.progress = &held
		}
		return r, nil
	}
	if err := recordedFailure(dir); err != nil {
		return report{}, err
	}
	file, err := os.OpenFile(filepath.Join(dir, progressFile), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return report{}, err
	}
	fail := func(err error) error {
		return errors.Join(err, os.WriteFile(filepath.Join(dir, failureFile), []byte(err.Error()), 0o600))
	}
	return report{progress: file, close: func() { file.Close() }, fail: fail}, nil
}

func recordedFailure(dir string) error {
	path := filepath.Join(dir, failureFile)
	if !exists(path) {
		return nil
	}
	text, err := written.File(path, maxReportBytes)
	if err != nil {
		return err
	}
	return errors.New(string(text))
}

// withReports calls run with a setting of reportVariable, and copies the progress to messages meanwhile. It fails if a library
// could not be built, even if run has succeeded.
func withReports(messages io.Writer, run func(setting string) error) error {
	dir, err := os.MkdirTemp("", "shardy-build-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	progress, err := os.Create(filepath.Join(dir, progressFile))
	if err != nil {
		return err
	}
	defer progress.Close()
	ended := make(chan error)
	go func() { ended <- run(reportVariable + "=" + dir) }()
	ticks := time.Tick(progressInterval)
	for running := true; running; {
		select {
		case <-ticks:
		case err = <-ended:
			running = false
		}
		if news, _ := written.Read(progress, progressFile, maxReportBytes); len(news) > 0 {
			fmt.Fprintf(messages, "%s", news)
		}
	}
	if failure := recordedFailure(dir); failure != nil {
		return fmt.Errorf("%w; then run the command again, because it may have taken the library for absent", failure)
	}
	return err
}
