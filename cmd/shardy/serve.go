package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/internal/server/autotls"
	"github.com/shardy-network/orchestrator/cmd/internal/server/reload"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/cmd/shardy/logserver"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/apischema"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// These are the limits of the budgets for transfers. The largest payload must fit into each of them.
const minTransferMiB, maxTransferMiB = 64, 1 << 30

const mebibyte = 1 << 20

// serveFlags are the flags shared by serve and dev.
type serveFlags struct {
	dataDir, listen, node, blobURL  string
	policyFile, tokenFile           string
	tlsCert, tlsKey, addressFile    string
	domain                          autotls.Config
	trustedProxies, workerOrigins   []string
	referees, mirrors               []string
	secureCookies, browsers         bool
	operatorName                    string
	operatorSite                    string
	public                          bool
	operatorDescription             string
	releaseDir                      string
	leaderboard                     bool
	requireInvitation               bool
	requireConfinement              bool
	maxConnections, handshakesPerIP int
	pingInterval, dropGrace         time.Duration
	archiveAfter                    time.Duration
	api                             operator.Config // only the limits are set
	diskReserveMiB                  int
	transferMiB, transferFilesMiB   int
	moduleMiB, sharedMiB            uint64
	logURL, logAddressFile          string
	logServer                       logserver.Flags
	tracesEndpoint                  string
	tracesRatio                     float64
	mesh                            meshFlags
	cluster                         clusterFlags
	backup                          backupFlags
	history                         historyFlags
	logFormat, logLevel             string
	configFile                      string
	printConfig                     bool
}

func (f *serveFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.dataDir,
		"data-dir", "", "directory for the log, blobs and keys; if empty, everything is kept in memory and lost on exit")
	flags.StringVar(&f.listen, "listen", "127.0.0.1:7420",
		"host:port of the API and the worker gateway; must be a loopback address unless --tokens is set")
	flags.StringVar(&f.node, "node", "node", "name of this process, as recorded in the event log")
	flags.StringVar(&f.blobURL,
		"blob-url", "", "location of large blobs: a directory, or s3://BUCKET?region=... in a binary built with -tags s3 (default: a subdirectory of --data-dir)")
	diskReserveFlag(flags, &f.diskReserveMiB)
	flags.StringVar(&f.policyFile, "policy", "", "file with the deployment's policy (JSON of shardy.event.v1.Policy)")
	flags.StringVar(&f.tokenFile, "tokens", "",
		"file with the API's bearer tokens (create it with shardy token create --file); it is reloaded when it changes")
	flags.StringVar(&f.domain.Name, "domain", "",
		"public host name to serve over HTTPS, with a certificate that is obtained and renewed automatically; "+
			"this accepts the authority's terms of service, and requires --tokens and --data-dir")
	flags.StringVar(&f.domain.Directory, "acme-directory", autotls.DefaultDirectory,
		"URL of the ACME directory of the certificate authority for --domain")
	flags.StringVar(&f.domain.HTTPListen, "http-listen", autotls.DefaultHTTPListen,
		"host:port at which port 80 of --domain arrives, for the authority's challenges and the redirect to HTTPS")
	flags.StringVar(&f.domain.HTTPSListen, "https-listen", autotls.DefaultHTTPSListen,
		"host:port at which port 443 of --domain arrives")
	flags.StringVar(&f.tlsCert, "tls-cert", "", "TLS certificate file (PEM); it is reloaded when it changes")
	flags.StringVar(&f.tlsKey, "tls-key", "", "TLS private key file (PEM)")
	flags.StringVar(&f.addressFile, "address-file", "", "write the listen address to this file when the server is ready")
	flags.StringSliceVar(&f.trustedProxies, "trusted-proxy", nil,
		"IP prefix of proxies whose X-Forwarded-For header is trusted, for example 10.0.0.0/8")
	flags.BoolVar(&f.secureCookies, "secure-cookies", false,
		"mark the dashboard's cookies Secure; set this behind a proxy that terminates TLS (implied by --tls-cert and --domain)")
	flags.BoolVar(&f.browsers, "browser-workers", true, "serve /join, the page that turns a browser tab into a worker")
	flags.BoolVar(&f.requireInvitation, "require-invitation", false,
		"refuse workers that are not members of a pool; this is recorded in the policy, and lasts until shardy policy require-invitation off")
	flags.StringSliceVar(&f.workerOrigins, "worker-origin", nil,
		"additional web origin whose pages may connect as workers, for example https://pages.example")
	flags.StringVar(&f.operatorName, "operator-name", "",
		"public name of this deployment's operator, shown on /join and by workers; at most 80 characters")
	flags.StringVar(&f.operatorDescription, "operator-description", "",
		"public description of the operator and the purpose of its work; at most 400 characters")
	flags.StringVar(&f.operatorSite, "operator-site", "",
		"URL of the project's own site, to which the public pages link")
	flags.BoolVar(&f.public, "public", false,
		"show the project and the progress of its titled runs at / instead of the login, unless workers need an invitation")
	flags.StringVar(&f.releaseDir, "release-dir", "",
		"directory of a release, whose archives of shardy-worker are offered on /join")
	flags.BoolVar(&f.leaderboard, "leaderboard", true,
		"serve the fleet's totals and its leaderboard to anyone at /leaderboard, unless workers need an invitation")
	flags.StringSliceVar(&f.mirrors, "mirror", nil,
		"URL of a CDN, caching proxy or public bucket from which workers download the modules and shared data of work outside pools; deletions do not reach it")
	flags.StringSliceVar(&f.referees, "referee", nil,
		"public key (hex) of a worker that you operate; the orchestrator uses it to recompute chunks when it settles a dispute or checks a result, and it runs no other jobs")
	flags.IntVar(&f.maxConnections, "max-connections", 20_000, "maximum number of connected workers")
	flags.IntVar(&f.transferMiB, "transfer-memory", 256,
		"memory in MiB, at least 64, for all inputs and results that are on their way to or from workers; the others are read from or written to the disk")
	flags.IntVar(&f.transferFilesMiB, "transfer-files", 16<<10,
		"space in MiB, at least 64, for the temporary files of arriving results; they also take at most half of the data directory's spare space")
	flags.IntVar(&f.handshakesPerIP, "handshakes-per-ip", 10,
		"maximum number of worker handshakes per second from each IP address")
	flags.Float64Var(&f.api.RequestRate, "request-rate", 5000,
		"maximum number of API requests per second for each token; not applied without --tokens; negative means no limit")
	flags.IntVar(&f.api.RequestBurst, "request-burst", 0,
		"maximum burst of API requests per token; 0 means twice --request-rate")
	flags.DurationVar(&f.pingInterval, "ping-interval", 20*time.Second,
		"interval at which an idle worker is pinged; a worker is disconnected after 2.5 intervals of silence")
	flags.DurationVar(&f.dropGrace, "drop-grace", time.Second,
		"how long a disconnected worker keeps its tasks while it reconnects, at most 1m; 0 reassigns them immediately")
	flags.IntVar(&f.api.MaxRequests, "max-requests", 512, "maximum number of concurrent API requests, excluding streams")
	flags.IntVar(&f.api.MaxRequestBytes, "max-request-bytes", 20<<20,
		"maximum size of an API request in bytes, at least 65536")
	flags.Uint64Var(&f.moduleMiB, "module-memory", 0,
		"maximum memory that a program may use, in MiB, at most 3584; the referee's checks of programs above 512 MiB share this much "+
			"(default: half of this machine's memory, and at least 512)")
	flags.Uint64Var(&f.sharedMiB, "max-shared", 0,
		"maximum shared data of a job, such as a model's weights, in MiB, at most 3072; a trial and a check each hold it twice "+
			"(default: a fifth of this machine's memory, and at least 1024)")
	daemon.ConfinementFlag(flags, &f.requireConfinement)
	flags.IntVar(&f.api.MaxStreams, "max-streams", 1024,
		"maximum number of concurrent streams (watches, downloads and tails)")
	flags.IntVar(&f.api.MaxStreamsToken, "max-streams-per-token", 256, "maximum number of concurrent streams per token")
	flags.Float64Var(&f.api.Visitors.Rate, "visitor-rate", 50,
		"rate limit per IP address for anonymous ledger queries, in units per second; a request costs one unit, plus more for large responses (one per 64 KiB), block reads and signature checks; negative means no limit")
	flags.StringVar(&f.logURL,
		"log", "", "use a remote event log: the connection string of EventStoreDB, KurrentDB or shardy log serve (esdb://user:password@host:2113?tls=true); --data-dir still holds keys and blobs")
	archiveFlag(flags, &f.archiveAfter)
	f.logServer.Register(flags, "log-")
	flags.StringVar(&f.logAddressFile,
		"log-address-file", "", "write the log server's listen address to this file when it is ready")
	flags.StringVar(&f.tracesEndpoint, "traces-endpoint", "",
		"URL of an OpenTelemetry collector (OTLP over HTTP), for example http://127.0.0.1:4318; empty disables tracing")
	flags.Float64Var(&f.tracesRatio, "traces-ratio", 1, "fraction of traces to export, greater than 0 and at most 1")
	f.mesh.register(flags)
	f.cluster.register(flags)
	f.backup.register(flags)
	f.history.register(flags)
	flags.StringVar(&f.logFormat, "log-format", "text", "format of diagnostic output: text or json")
	flags.StringVar(&f.logLevel, "log-level", "info", "minimum level of diagnostic output: debug, info, warn or error")
	flags.StringVar(&f.configFile, configFlag, "",
		"JSON file whose fields are named like these flags; a flag overrides SHARDY_<FLAG>, which overrides the file")
	flags.BoolVar(&f.printConfig, printFlag, false,
		"validate the configuration, print each setting with its source, and exit")
	groupServeFlags(cmd)
}

func groupServeFlags(cmd *cobra.Command) {
	cmdline.GroupFlags(cmd, cmdline.CommonGroup, "data-dir", "listen", "policy", "tokens", "domain", "tls-cert", "tls-key",
		configFlag, printFlag)
	cmdline.GroupFlags(cmd, "Storage and Backup", "blob-url", "disk-reserve", "log", "archive-after", "backup-to",
		"backup-every", "backup-passphrase-file", "keep-history", "discard-history")
	cmdline.GroupFlags(cmd, "Network", "address-file", "trusted-proxy", "secure-cookies", "mirror",
		"acme-directory", "http-listen", "https-listen")
	cmdline.GroupFlags(cmd, "Public page", "public", "operator-name", "operator-description", "operator-site",
		"leaderboard", "release-dir")
	cmdline.GroupFlags(cmd, "Worker", "browser-workers", "require-invitation", "worker-origin", "max-connections",
		"handshakes-per-ip", "ping-interval", "drop-grace", "transfer-memory", "transfer-files")
	cmdline.GroupFlags(cmd, "Module and Referee", "referee", "module-memory", "max-shared", "require-confinement")
	cmdline.GroupFlags(cmd, "API Limit", "request-rate", "request-burst", "max-requests", "max-request-bytes",
		"max-streams", "max-streams-per-token", "visitor-rate")
	cmdline.GroupFlags(cmd, "Diagnostic", "log-format", "log-level", "traces-endpoint", "traces-ratio")
	cmdline.GroupFlags(cmd, "Cluster", "node", "cluster", "cluster-listen", "cluster-announce", "lean", "cluster-url")
	cmdline.GroupFlags(cmd, "Log Server", "log-listen", "log-users", "log-tls-cert", "log-tls-key", "log-client-ca",
		"log-advertise", "log-read-only", "log-address-file")
	cmdline.GroupFlags(cmd, "Mesh", "mesh", "mesh-genesis", "mesh-listen", "mesh-announce", "mesh-bootstrap",
		"mesh-mdns", "mesh-private", "mesh-trust", "mesh-fresh-log", "mesh-skip-upgrade-wait", "mesh-heartbeat", "mesh-snapshot-blocks",
		"mesh-keep-blocks", "mesh-segment-bytes", "mesh-observe", "mesh-endpoint")
	cmdline.GroupFlags(cmd, "Settlement", "price-per-megafuel", "price-least", "price-most", "escrow-ahead",
		"anchor-every", "settle-share", "settle-keep-bytes")
}

// load fills in unset flags from the environment and the config file, and builds the configuration.
// ok reports whether the command should continue; it is false after an error and after
// --print-config.
func (f *serveFlags) load(cmd *cobra.Command) (cfg orchestrator.Config, ok bool, err error) {
	reloads := daemon.HandleHangup(cmd)
	all, err := resolveSettings(cmd, os.Getenv)
	if err != nil {
		return cfg, false, err
	}
	if f.printConfig {
		if err := printSettings(cmd, all); err != nil {
			return cfg, false, err
		}
	}
	if cfg, err = f.config(cmd.ErrOrStderr()); err == nil {
		err = cfg.Validate()
	}
	cfg.Reload = reloads
	if cfg.Logger != nil {
		for _, name := range unknownVariables(all, os.Environ()) {
			cfg.Logger.Warn("ignoring environment variable that matches no flag", "variable", name)
		}
	}
	for _, s := range all {
		cfg.Settings = append(cfg.Settings, orchestrator.Setting{Name: s.Name, Value: fmt.Sprint(s.Value), Source: s.Source})
	}
	return cfg, err == nil && !f.printConfig, err
}

// config builds the orchestrator configuration from the flags.
func (f *serveFlags) config(stderr io.Writer) (orchestrator.Config, error) {
	cfg := orchestrator.Config{
		DataDir: f.dataDir, Listen: f.listen, Node: f.node, BlobURL: f.blobURL, TLSCert: f.tlsCert, TLSKey: f.tlsKey,
		SecureCookies: f.secureCookies, NoBrowsers: !f.browsers, Version: cmdline.ReadBuildInfo().Version,
	}
	var err error
	cfg.Logger, err = daemon.Logger(stderr, f.logFormat, f.logLevel)
	if err != nil {
		return cfg, err
	}
	if err := cli.RefuseOnWindows("--data-dir",
		"omit it to keep everything in memory, or run the orchestrator on Linux"); err != nil && f.dataDir != "" {
		return cfg, err
	}
	f.moduleMiB = cmp.Or(f.moduleMiB, defaultModuleMiB(limits.MachineMemory()))
	if f.moduleMiB < 64 || f.moduleMiB > link.MaxMemory/mebibyte {
		return cfg, cli.Usage(fmt.Errorf("--module-memory %d: must be 64 to %d MiB", f.moduleMiB, link.MaxMemory/mebibyte))
	}
	const mostSharedMiB = job.MaxSharedBytes / mebibyte
	f.sharedMiB = cmp.Or(f.sharedMiB, defaultSharedMiB(limits.MachineMemory()))
	if f.sharedMiB > mostSharedMiB {
		return cfg, cli.Usage(fmt.Errorf("--max-shared %d: must be at most %d MiB", f.sharedMiB, mostSharedMiB))
	}
	reserve, err := diskReserve(f.diskReserveMiB)
	if err != nil {
		return cfg, err
	}
	cfg.DiskReserve = reserve
	if f.policyFile != "" {
		data, err := written.File(f.policyFile, cli.MaxPolicyFile)
		if err != nil {
			return cfg, err
		}
		cfg.Policy, err = cli.ParsePolicy(data)
		if err != nil {
			return cfg, cli.Usage(fmt.Errorf("policy %s: %w", f.policyFile, err))
		}
		var fields map[string]any
		if err := written.JSON(data, &fields); err != nil {
			return cfg, err
		}
		cfg.PolicyFields = apischema.Stated(fields)
	}
	if f.tokenFile != "" {
		cfg.Tokens, err = readTokens(f.tokenFile)
		if err != nil {
			return cfg, err
		}
	}
	cfg.TokenFile, cfg.LogServerFiles = f.tokenFile, f.logServer.Files()
	cfg.Domain = f.domain
	cfg.LogURL = f.logURL
	cfg.LogListen = f.logServer.Listen
	cfg.LogServer, err = f.logServer.Config(cfg.Logger)
	if err != nil {
		return cfg, cli.Usage(err)
	}
	cfg.Mesh, err = f.mesh.config()
	if err != nil {
		return cfg, err
	}
	cfg.Cluster, err = f.cluster.config()
	if err != nil {
		return cfg, err
	}
	cfg.History, err = f.history.config()
	if err != nil {
		return cfg, err
	}
	cfg.Backup, err = f.backup.config()
	if err != nil {
		return cfg, err
	}
	cfg.API = f.api
	cfg.API.MaxModuleMemory = f.moduleMiB * mebibyte
	cfg.API.MaxSharedBytes = f.sharedMiB * mebibyte
	cfg.Sandbox.RequireConfinement = f.requireConfinement
	cfg.Traces.Ratio = f.tracesRatio
	if f.tracesEndpoint != "" {
		cfg.Traces.Endpoint, err = cli.CleanAddress(f.tracesEndpoint)
		if err != nil {
			return cfg, fmt.Errorf("--traces-endpoint: %w", err)
		}
	}
	if f.transferMiB < minTransferMiB || f.transferMiB > maxTransferMiB {
		return cfg, cli.Usage(fmt.Errorf("--transfer-memory %d: must be %d to %d MiB", f.transferMiB, minTransferMiB, maxTransferMiB))
	}
	if f.transferFilesMiB < minTransferMiB || f.transferFilesMiB > maxTransferMiB {
		return cfg, cli.Usage(fmt.Errorf("--transfer-files %d: must be %d to %d MiB", f.transferFilesMiB, minTransferMiB, maxTransferMiB))
	}
	cfg.Door.MaxBytesInFlight = uint64(f.transferMiB) * mebibyte
	cfg.Door.MaxTempBytes = uint64(f.transferFilesMiB) * mebibyte
	cfg.Door.MaxConnections = f.maxConnections
	cfg.Door.HandshakesPerIPPerSecond = f.handshakesPerIP
	if f.pingInterval <= 0 {
		return cfg, cli.Usage(fmt.Errorf("--ping-interval %s: must be 100ms to 1h", f.pingInterval))
	}
	cfg.Door.PingInterval = f.pingInterval
	if f.dropGrace < 0 || f.dropGrace > time.Minute {
		return cfg, cli.Usage(fmt.Errorf("--drop-grace %s: must be 0 to 1m", f.dropGrace))
	}
	cfg.Door.DropGrace = cmp.Or(f.dropGrace, -1)
	if f.archiveAfter != 0 && f.logURL != "" {
		return cfg, cli.Usage(errors.New("--archive-after applies only to the embedded log; with --log, pass it to the log server instead"))
	}
	cfg.Log.ArchiveAfter = f.archiveAfter
	for _, p := range f.trustedProxies {
		prefix, err := netip.ParsePrefix(p)
		if err != nil {
			return cfg, cli.Usage(fmt.Errorf("--trusted-proxy: %w", err))
		}
		cfg.Door.TrustedProxies = append(cfg.Door.TrustedProxies, prefix)
	}
	for _, origin := range f.workerOrigins {
		if err := orchestrator.CheckOrigin(origin); err != nil {
			return cfg, cli.Usage(fmt.Errorf("--worker-origin: %w", err))
		}
	}
	if f.releaseDir != "" && !f.browsers {
		return cfg, cmdline.Usagef("--release-dir needs the page /join, which --browser-workers=false disables")
	}
	cfg.ReleaseDir = f.releaseDir
	cfg.Door.OperatorName = f.operatorName
	cfg.Door.OperatorDescription = f.operatorDescription
	cfg.OperatorSite = f.operatorSite
	cfg.Public = f.public
	cfg.NoLeaderboard = !f.leaderboard
	cfg.Door.Origins = f.workerOrigins
	cfg.RequireInvitation = f.requireInvitation
	for _, text := range f.mirrors {
		cfg.Door.Mirrors = append(cfg.Door.Mirrors, strings.TrimSuffix(text, "/"))
	}
	if err := mirror.Check(cfg.Door.Mirrors); err != nil {
		return cfg, cli.Usage(fmt.Errorf("--mirror: %w", err))
	}
	for _, text := range f.referees {
		key, err := hex.DecodeString(text)
		if err != nil || len(key) != ed25519.PublicKeySize {
			return cfg, cli.Usage(fmt.Errorf("--referee %q: want a worker's public key as 64 hexadecimal digits", text))
		}
		cfg.Door.Referees = append(cfg.Door.Referees, key)
	}
	return cfg, nil
}

func readTokens(name string) ([]operator.Token, error) {
	tokens, err := reload.ReadTokens(name)
	if _, invalid := errors.AsType[*reload.InvalidTokensError](err); invalid {
		return nil, cli.Usage(err)
	}
	return tokens, err
}

func serveCommand() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run an orchestrator",
		Long: "Run an orchestrator. It accepts jobs over the API, assigns them to workers, and records every step in the event log.\n\n" +
			"Each flag can also be set by an environment variable (SHARDY_MAX_STREAMS for --max-streams) or by a field of the\n" +
			"JSON file given with --config ({\"max-streams\": 1024}). A flag overrides a variable, which overrides the file.",
		Example: "  shardy serve --data-dir /var/lib/shardy --listen 127.0.0.1:7420\n  shardy serve --config /etc/shardy.json --print-config",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, ok, err := f.load(cmd)
			if !ok {
				return err
			}
			o, err := f.start(cmd.Context(), cfg)
			if errors.Is(err, context.Canceled) && cmd.Context().Err() != nil {
				return nil // being stopped during startup is not a failure
			}
			if err != nil {
				return err
			}
			return o.Run(cmd.Context())
		},
	}
	f.register(cmd)
	return cmd
}

// start creates an orchestrator and writes its address files. The sockets accept connections from
// then on, although requests are not served until Run is called.
func (f *serveFlags) start(ctx context.Context, cfg orchestrator.Config) (*orchestrator.Orchestrator, error) {
	if err := errors.Join(cli.CheckFile(f.addressFile), cli.CheckFile(f.logAddressFile)); err != nil {
		return nil, err
	}
	if err := checkServerConfinement(ctx, cfg.Logger, cfg.Sandbox); err != nil {
		return nil, err
	}
	ignoreFileSizeSignal()
	o, err := orchestrator.New(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if o.LogAddr() != "" {
		err = writeAddressFile(ctx, f.logAddressFile, o.LogAddr())
	}
	if err == nil {
		err = writeAddressFile(ctx, f.addressFile, o.Addr())
	}
	if err != nil {
		return nil, errors.Join(err, o.Close())
	}
	return o, nil
}

// writeAddressFile atomically writes addr to the named file. It does nothing if name is empty.
func writeAddressFile(ctx context.Context, name, addr string) error {
	if name == "" {
		return nil
	}
	return cli.WriteFile(ctx, name, []byte(addr+"\n"))
}

// defaultModuleMiB returns the default of --module-memory. It rounds up, because a system reports less memory than the
// machine has.
func defaultModuleMiB(machineMiB uint64) uint64 {
	const step = 512
	return min(max((machineMiB/2+step-1)/step*step, step), link.MaxMemory/mebibyte)
}

// defaultSharedMiB returns the default of --max-shared.
func defaultSharedMiB(machineMiB uint64) uint64 {
	return min(max(machineMiB/5, blocks.MaxSmallShared/mebibyte), job.MaxSharedBytes/mebibyte)
}
