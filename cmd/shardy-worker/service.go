package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/workercmd"
	"github.com/shardy-network/orchestrator/cmd/shardy-worker/internal/service"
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
			"shardy-worker --help lists. Run it again to change them, or after you have moved or updated the program.",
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
	if err := s.Install(program, runner(c.Context())); err != nil {
		return err
	}
	c.Printf("Installed %s and started the worker.\n", s.File)
	c.Printf("It runs %s in %s, so keep both where they are.\n", program.Args[0], program.Dir)
	c.Println(s.Advice)
	return nil
}

func uninstallService(c *cobra.Command, _ []string) error {
	s, err := ownService()
	if err != nil {
		return err
	}
	if err := s.Uninstall(runner(c.Context())); err != nil {
		return err
	}
	c.Println("Removed the service. The worker's key, settings and receipts were kept.")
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
