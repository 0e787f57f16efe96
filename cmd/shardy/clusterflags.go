package main

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
)

// clusterFlags configure clustering, in which several processes of one operator share the work.
type clusterFlags struct {
	file, listen, announce, url string
	lean                        bool
}

const clusterListen = "127.0.0.1:0"

func (f *clusterFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.file, "cluster", "", "join a cluster of processes that share --log, using the secrets in this file (see shardy cluster invite); requires --node, --data-dir and a --blob-url that all members can reach")
	flags.StringVar(&f.listen, "cluster-listen", clusterListen, "host:port to listen on for other cluster members")
	flags.StringVar(&f.announce, "cluster-announce", "", "host:port advertised to other cluster members (default: the --cluster-listen address)")
	flags.BoolVar(&f.lean, "lean", false, "follow only a small part of the log and keep no read model or Merkle tree, leaving more CPU time for jobs; other cluster members serve lists, the dashboard and proofs for this process")
	flags.StringVar(&f.url, "cluster-url", "", "URL of this process's API, advertised to clients and workers by the other members (default: derived from the listen addresses)")
}

// config builds the cluster configuration from the flags. It returns nil if --cluster is not set.
func (f *clusterFlags) config() (*orchestrator.ClusterConfig, error) {
	if f.file == "" {
		if f.listen != clusterListen || f.announce != "" || f.url != "" || f.lean {
			return nil, cli.Usage(errors.New("--cluster-listen, --cluster-announce, --cluster-url and --lean require --cluster; create its file with shardy cluster invite"))
		}
		return nil, nil
	}
	secrets, err := identity.ReadCluster(f.file)
	if errors.Is(err, identity.ErrClusterFile) || errors.Is(err, identity.ErrClusterVersion) || errors.Is(err, identity.ErrClusterOpen) {
		return nil, cli.Usage(fmt.Errorf("--cluster: %w", err))
	}
	if err != nil {
		return nil, fmt.Errorf("--cluster: %w", err)
	}
	return &orchestrator.ClusterConfig{Secrets: secrets, Listen: f.listen, Announce: f.announce, URL: f.url, Lean: f.lean}, nil
}
