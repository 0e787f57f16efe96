// Package service runs the worker at a user's login, without privileges: as a user unit of systemd, an agent of
// launchd, or a scheduled task of Windows. A Windows service would need an administrator.
//
// This package is not offered to other programs, and may change in any release.
package service

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/gateway/written"
)

const name = "shardy-worker"

// A User is the account for which the service runs.
type User struct {
	ID        string // the numeric ID, or the SID on Windows
	Home      string
	ConfigDir string
}

// A Program is the process that the service starts.
type Program struct {
	Args []string // The first is the absolute path of the executable.
	Dir  string
	Env  []string // NAME=VALUE; a task on Windows has the user's permanent variables instead
}

// A Service describes the worker to one system's service manager.
type Service struct {
	File   string // holds the definition, and exists as long as the service is installed
	Advice string // tells the user where the worker's output is

	define func(Program) ([]byte, error)
	parse  func([]byte) (Program, error) // the inverse of define
	// These are commands of the service manager.
	probe      []string   // fails if the manager cannot be reached
	stop       [][]string // may fail, because the worker need not be running
	register   [][]string // also start the worker
	unregister [][]string
}

// For returns the service of a user on a system, which is a value of GOOS.
func For(system string, u User) (Service, error) {
	switch system {
	case "linux":
		return systemd(u), nil
	case "darwin":
		return launchd(u), nil
	case "windows":
		return scheduledTask(u), nil
	}
	return Service{}, fmt.Errorf("services are not supported on %s", system)
}

// A Runner runs a command of the service manager to its end.
type Runner func(args []string) error

func (run Runner) all(commands [][]string) error {
	for _, args := range commands {
		if err := run(args); err != nil {
			return err
		}
	}
	return nil
}

// Probe returns an error if the service manager cannot be reached.
func (s Service) Probe(run Runner) error {
	if err := run(s.probe); err != nil {
		return fmt.Errorf("cannot reach your service manager; log in as this user, without su or sudo: %w", err)
	}
	return nil
}

// Installed returns the program of the service. The error matches fs.ErrNotExist if none is installed.
func (s Service) Installed() (Program, error) {
	definition, err := written.File(s.File, 1<<20)
	if err != nil {
		return Program{}, err
	}
	p, err := s.parse(definition)
	if err == nil && len(p.Args) == 0 {
		err = errors.New("it names no program")
	}
	if err != nil {
		return p, fmt.Errorf("cannot read %s; run service uninstall first: %w", s.File, err)
	}
	return p, nil
}

// Install defines the service and starts it. It replaces an installed one. If the manager refuses the definition, no
// service is left.
func (s Service) Install(p Program, run Runner) error {
	for _, text := range slices.Concat(p.Args, p.Env, []string{p.Dir}) {
		if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
			return fmt.Errorf("%q: a service cannot have control characters or invalid UTF-8", text)
		}
	}
	definition, err := s.define(p)
	if err != nil {
		return err
	}
	if err := s.Probe(run); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(s.File), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(s.File, definition, 0o600); err != nil { // A proxy's URL may contain a password.
		return err
	}
	_ = run.all(s.stop)
	if err := run.all(s.register); err != nil {
		_ = run.all(s.unregister)
		return errors.Join(fmt.Errorf("no service is installed now: %w", err), os.Remove(s.File))
	}
	return nil
}

// Uninstall stops the service and removes it. The error matches fs.ErrNotExist if none is installed.
func (s Service) Uninstall(run Runner) error {
	if _, err := os.Stat(s.File); err != nil {
		return fmt.Errorf("found no installed service: %w", err)
	}
	_ = run.all(s.stop)
	if err := run.all(s.unregister); err != nil {
		return err
	}
	return os.Remove(s.File)
}
