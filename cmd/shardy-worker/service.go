package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/workercmd"
	"github.com/shardy-network/orchestrator/gateway/agent/service"
)

// keptVariables affect a worker, and are missing from a service manager's environment. With another XDG_CONFIG_HOME,
// for example, the service would have another key.
var keptVariables = []string{
	"XDG_CONFIG_HOME", "XDG_CACHE_HOME", "SSL_CERT_FILE", "SSL_CERT_DIR", "PATH",
	"HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "https_proxy", "http_proxy", "no_proxy",
}

func serviceCommand() *cobra.Command {
	c := &cobra.Command{Use: "service", Short: "Run the worker at every login, without privileges"}
	c.AddCommand(&cobra.Command{
		Use:   "install",
		Short: "Start the worker now and at every login",
		Long: "Start the worker now and at every login, in the current directory. This command takes the flags that\n" +
			"shardy-worker --help lists. Run it again to change them, or after you have moved or updated the program.\n" +
			"With another --server, it adds that operator and keeps the flags. shardy-worker leave removes one.",
		Example:            "  shardy-worker service install --server https://shardy.example.org",
		DisableFlagParsing: true, // The service receives the flags as they were written.
		RunE:               installService,
	}, &cobra.Command{
		Use:   "uninstall",
		Short: "Stop the service and remove it; the worker's key stays",
		Args:  cobra.NoArgs,
		RunE:  uninstallService,
	})
	return c
}

func installService(c *cobra.Command, args []string) error {
	err := workercmd.CheckServiceFlags(args)
	if errors.Is(err, pflag.ErrHelp) {
		return c.Help()
	} else if err != nil {
		return err
	}
	s, err := ownService()
	if err != nil {
		return err
	}
	program, err := ownProgram(args)
	if err != nil {
		return err
	}
	program, err = mergeInstalled(c, s, program)
	if err != nil {
		return err
	}
	servers, err := invocation(program).Servers()
	if err != nil {
		return err
	}
	if err := s.Install(program, runner(c.Context())); err != nil {
		return err
	}
	c.Printf("Installed %s and started the worker.\n", s.File)
	if servers != "" {
		c.Printf("It works for %s. To remove an operator: shardy-worker leave URL\n",
			strings.ReplaceAll(servers, " ", " and "))
	}
	c.Printf("It runs %s in %s, so keep both where they are.\n", program.Args[0], program.Dir)
	c.Println(s.Advice)
	return nil
}

func invocation(p service.Program) workercmd.Invocation {
	return workercmd.Invocation{Args: p.Args[1:], Dir: p.Dir}
}

// mergeInstalled returns the program to install instead of p, so that an existing service keeps its operators.
func mergeInstalled(c *cobra.Command, s service.Service, p service.Program) (service.Program, error) {
	old, err := s.Installed()
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	} else if err != nil {
		return p, err
	}
	if err := s.Probe(runner(c.Context())); err != nil {
		return p, err
	}
	keepFlags, err := workercmd.MergeService(invocation(old), p.Args[1:])
	if err != nil || !keepFlags {
		return p, err
	}
	c.Println("The service keeps its flags. To replace them, run service install without an operator.")
	return withArguments(old, old.Args[1:])
}

// withArguments returns an installed program with other arguments and with this executable, because an older one may
// not understand the settings file any more.
func withArguments(installed service.Program, args []string) (service.Program, error) {
	p, err := ownProgram(args)
	p.Env = installed.Env
	if _, err := os.Stat(installed.Dir); err == nil {
		p.Dir = installed.Dir
	}
	return p, err
}

// leaveService removes an operator from the installed service, and reports whether that had it.
func leaveService(c *cobra.Command, address string) (bool, error) {
	s, _ := ownService()
	if s.File == "" { // This user or this system cannot have a service.
		return false, nil
	}
	installed, err := s.Installed()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if err := s.Probe(runner(c.Context())); err != nil {
		return false, err
	}
	args, found, err := workercmd.LeaveService(c, invocation(installed), address)
	if err != nil || args == nil {
		return found, err
	}
	program, err := withArguments(installed, args)
	if err != nil {
		return false, err
	}
	c.PrintErrf("Restarting the service without this operator, with %s.\n", program.Args[0])
	return true, s.Install(program, runner(c.Context()))
}

func uninstallService(c *cobra.Command, _ []string) error {
	s, err := ownService()
	if err != nil {
		return err
	}
	cache := ""
	if installed, err := s.Installed(); err == nil { // A damaged definition can still be removed.
		cache = invocation(installed).CacheDir()
	}
	if err := s.Uninstall(runner(c.Context())); err != nil {
		return err
	}
	c.Println("Removed the service. The worker's key, settings and receipts were kept.")
	if cache != "" {
		c.Printf("Its cache is in %s, and is no longer needed.\n", cache)
	}
	return nil
}

func ownService() (service.Service, error) {
	account, err := user.Current()
	if err != nil {
		return service.Service{}, err
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return service.Service{}, err
	}
	config, err := os.UserConfigDir()
	if err != nil {
		return service.Service{}, err
	}
	return service.For(runtime.GOOS, service.User{ID: account.Uid, Home: home, ConfigDir: config})
}

func ownProgram(args []string) (p service.Program, err error) {
	executable, err := os.Executable()
	if err != nil {
		return p, err
	}
	p.Args = append([]string{executable}, args...)
	for _, name := range keptVariables {
		if value := os.Getenv(name); value != "" {
			p.Env = append(p.Env, name+"="+value)
		}
	}
	p.Dir, err = os.Getwd()
	return p, err
}

func runner(ctx context.Context) service.Runner {
	return func(args []string) error {
		out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
		}
		return nil
	}
}
