package auditcmd

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/transparency"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// bundleFlags holds the flags of "audit bundle".
type bundleFlags struct {
	tree      treeFlags
	to        string
	noContent bool
	noProof   bool
}

// bundleResult is the --json output of "audit bundle".
type bundleResult struct {
	audit.Bundled
	File string `json:"file"`
	Key  string `json:"key"` // the checkpoint's signer, in hex; empty if there are no proofs
}

func auditBundle(a *core.App) *cobra.Command {
	var f bundleFlags
	c := &cobra.Command{
		Use:   "bundle JOB",
		Short: "Export the evidence for a job's verdict to a file that can be checked offline",
		Args:  cobra.ExactArgs(1),
		Long: "Write a bundle: one file with the stored records of a job and its slots, proofs that they are in the log, and the\n" +
			"job's module, input and outputs. shardy audit check verifies it on any machine, without the log.\n\n" +
			"With --data-dir, --log or --backup, the log is read directly. Otherwise the bundle is requested from the orchestrator.",
		Example: "  shardy audit bundle 01k9x2 -o verdict.bundle\n  shardy audit bundle 01k9x2 --data-dir /var/lib/shardy --no-content",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if f.to == "" {
				if err := submit.CheckOutput(args[0] + ".bundle"); err != nil {
					return err
				}
			}
			out, b, err := writeBundle(ctx, a, &f, args[0])
			if err != nil {
				return err
			}
			if f.to == "-" {
				return nil
			}
			b.File = out
			return showBundled(a, b)
		}),
	}
	f.tree.addFlags(a, c)
	c.Flags().StringVar(&f.tree.log.Blobs,
		"blobs", "", "location of the blob store (default: the one in the data directory)")
	core.OutputFlag(c, &f.to, "output", "o", "", "output file, or - for stdout (default: JOB.bundle)")
	c.Flags().BoolVar(&f.noContent, "no-content", false, "omit the module, input and outputs, and keep only their hashes")
	c.Flags().BoolVar(&f.noProof, "no-proof", false,
		"omit the inclusion proofs, so that nothing ties the records to a log")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "output", "no-content")
	cmdline.GroupFlags(c, "Direct Access", "data-dir", "log", "backup", "blobs", "tiles", "key", "no-proof")
	return c
}

// writeBundle writes the bundle of the job whose ID or ID prefix is text, and returns the file's
// name.
func writeBundle(
	ctx context.Context, a *core.App, f *bundleFlags, text string,
) (name string, b bundleResult, err error) {
	if !f.tree.log.IsSet() {
		return fetchBundle(ctx, a, f, text)
	}
	log, err := openForAudit(ctx, &f.tree.log, backup.ReplicaConfig{Content: !f.noContent})
	if err != nil {
		return "", b, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	id, err := log.jobID(ctx, text)
	if err != nil {
		return "", b, err
	}
	job, err := audit.Collect(ctx, log, id)
	if errors.Is(err, events.ErrNotFound) {
		if horizon, _ := transparency.ReadHorizon(ctx, log); horizon != nil { // The error is right without the addition.
			return "", b, core.Exitf(core.ExitNotFound, "%w; it may have been dropped, because the history is only %s", err, horizon)
		}
	}
	if err != nil {
		return "", b, err
	}
	opts := audit.BundleOptions{Software: "shardy " + cmdline.ReadBuildInfo().Version, MadeUs: time.Now().UnixMicro()}
	if !f.noContent {
		opts.Content = log.Blobs
	}
	if !f.noProof && log.replica != nil {
		key, err := f.tree.keyOfBackup(log.replica)
		if err != nil {
			return "", b, err
		}
		opts.Prover = backupProver{replica: log.replica, key: key}
		b.Key = hex.EncodeToString(key)
	} else if !f.noProof {
		prover, closeTree, err := treeProver(ctx, a, f.tree, log)
		if err != nil {
			return "", b, err
		}
		defer closeTree()
		if prover != nil {
			opts.Prover, b.Key = prover, hex.EncodeToString(prover.Key)
		}
	}
	name, err = writeBundleFile(ctx, a, f.to, id, func(to io.Writer) error {
		b.Bundled, err = job.WriteBundle(ctx, to, opts)
		return treeError(err)
	})
	return name, b, err
}

// fetchBundle downloads a bundle from the orchestrator and writes it to the output file. It fills
// in b by parsing the downloaded bundle.
func fetchBundle(
	ctx context.Context, a *core.App, f *bundleFlags, text string,
) (name string, b bundleResult, err error) {
	if f.noProof || f.tree.tiles != "" || f.tree.key != "" || f.tree.log.Blobs != "" {
		return "", b, core.Usagef("--no-proof, --tiles, --key and --blobs require direct access to the log: give --data-dir or --log")
	}
	api, err := a.Dial()
	if err != nil {
		return "", b, err
	}
	id, err := api.ResolveJob(ctx, text)
	if err != nil {
		return "", b, err
	}
	var file bytes.Buffer
	err = core.ReceiveWithRetry(ctx, api,
		func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.GetBundleResponse], error) {
			file.Reset() // a retry receives a newly built bundle from its first byte
			return api.GetBundle(ctx, &operatorv1.GetBundleRequest{Id: id, NoContent: f.noContent})
		}, func(res *operatorv1.GetBundleResponse) (bool, error) {
			if file.Len()+len(res.Data) > audit.MaxBundleBytes {
				return true, core.Exitf(core.ExitRefused, "the bundle from the orchestrator is larger than %s",
					core.FormatBytes(audit.MaxBundleBytes))
			}
			_, err := file.Write(res.Data)
			return false, err
		})
	if err != nil {
		return "", b, err
	}
	var key ed25519.PublicKey
	b.Bundled, key, err = audit.Describe(file.Bytes())
	if err != nil {
		return "", b, core.Exitf(core.ExitFailed, "the orchestrator sent an invalid bundle: %w", err)
	}
	b.Key = hex.EncodeToString(key)
	name, err = writeBundleFile(ctx, a, f.to, id, func(to io.Writer) error { return core.WriteAll(to, file.Bytes()) })
	return name, b, err
}

func writeBundleFile(ctx context.Context, a *core.App, name, job string, write func(io.Writer) error) (string, error) {
	if name == "" {
		name = job + ".bundle"
	}
	out, err := a.Workspace().OpenOutput(ctx, name)
	if err != nil {
		return "", err
	}
	return name, out.Finish(write(out))
}

// treeProver opens the log's Merkle tree and returns a prover and a function that closes the tree.
// The prover is nil if there is no tree.
func treeProver(ctx context.Context, a *core.App, from treeFlags, log *auditLog) (*audit.TreeProver, func(), error) {
	noop := func() {}
	dir := from.treeDir()
	if dir == "" {
		a.Logf("no Merkle tree found for this log: the bundle will have no inclusion proofs")
		return nil, noop, nil
	}
	key, err := from.publicKey()
	if err != nil {
		return nil, noop, err
	}
	if key == nil {
		return nil, noop, core.Usagef("the orchestrator's public key is unknown: give --key")
	}
	tree, err := transparency.Open(ctx, dir, log, nil, transparency.Options{OwnStreams: true})
	if err != nil {
		return nil, noop, treeError(err)
	}
	return &audit.TreeProver{Tree: tree, Key: key}, func() { _ = tree.Close() }, nil // the tree was only read
}

func showBundled(a *core.App, b bundleResult) error {
	if a.JSON {
		return a.PrintJSON(b)
	}
	anchored := "none: nothing ties the records to a log"
	if b.Anchored {
		anchored = "signed by key " + b.Key
	}
	return a.PrintFields("file", fmt.Sprintf("%s, %s", b.File, core.FormatBytes(uint64(b.Bytes))), "records", b.Records,
		"checkpoint", anchored, "contents", fmt.Sprintf("%d, %d omitted", b.Contents, len(b.Left)))
}
