package process

import (
	"context"
	"os"
	"path/filepath"
	"slices"
)

// This file starts an orchestrator or a log server as a child process, for the demo and the end-to-end tests.

// StartServer runs a command that has the flag --address-file, waits until it is ready, and returns its host:port. It fails
// if the process exits or ctx ends first. Even then the process belongs to g, which stops it.
func StartServer(ctx context.Context, g *Group, name string, args ...string) (*Process, string, error) {
	// An earlier process of this name has left its file behind, which would make this one seem ready.
	file := filepath.Join(g.LogDir, name+".address")
	if err := os.RemoveAll(file); err != nil {
		return nil, "", err
	}
	p, err := g.Start(name, slices.Concat(args, []string{"--address-file", file})...)
	if err != nil {
		return nil, "", err
	}
	address, err := p.AwaitFile(ctx, file)
	if err != nil {
		return nil, "", err
	}
	return p, address, nil
}
