package auditcmd

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// treeCommands returns the commands that use the log's Merkle tree.
func treeCommands(a *core.App) []*cobra.Command {
	return []*cobra.Command{auditVerify(a), auditProve(a), auditVerifyProof(a)}
}

// treeFlags selects a log, its Merkle tree, and the key that is trusted to sign its checkpoints.
type treeFlags struct {
	log   logcmd.Flags
	tiles string
	key   string
}

func (f *treeFlags) addFlags(a *core.App, c *cobra.Command) {
	f.log.AddLogFlags(c)
	f.log.AddBackupFlag(a, c)
	c.Flags().StringVar(&f.tiles, "tiles", "", "directory of the Merkle tree (default: the subdirectory tree of --data-dir)")
	keyFlag(c, &f.key)
}

func keyFlag(c *cobra.Command, to *string) {
	c.Flags().StringVar(to, "key", "", "orchestrator's public key, in hex as shardy status prints it or as a c2sp.org/signed-note verifier key, or a file with either")
}

// treeDir returns the directory of the Merkle tree, or "" if there is none.
func (f *treeFlags) treeDir() string {
	switch {
	case f.tiles != "":
		return f.tiles
	case f.log.Dir == "":
		return ""
	}
	dir := filepath.Join(f.log.Dir, "tree")
	if _, err := os.Stat(dir); err != nil {
		return ""
	}
	return dir
}

// publicKey returns the key from --key, or else the key in the data directory. It returns nil if
// there is neither.
func (f *treeFlags) publicKey() (ed25519.PublicKey, error) {
	if f.key != "" {
		return parseServerKey(f.key)
	}
	if f.log.Dir == "" {
		return nil, nil
	}
	seed, err := written.File(filepath.Join(f.log.Dir, "server.key"), core.MaxKeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if len(seed) != ed25519.SeedSize {
		return nil, core.Exitf(core.ExitRefused, "server.key in %s has %d bytes, want %d", f.log.Dir, len(seed), ed25519.SeedSize)
	}
	return ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey), nil
}

// parseServerKey parses text as a public key, or else reads the key from the file with that name.
func parseServerKey(text string) (ed25519.PublicKey, error) {
	if key, ok := core.DecodeServerKey(text); ok {
		return key, nil
	}
	if _, err := os.Stat(text); err != nil {
		return nil, core.Usagef("--key: want a 32-byte key in hex, a verifier key, or the name of an existing file")
	}
	data, err := written.File(text, core.MaxKeyFile)
	if err != nil {
		return nil, core.Exitf(core.ExitRefused, "--key: %w", err)
	}
	if key, ok := core.DecodeServerKey(written.Line(data)); ok {
		return key, nil
	}
	return nil, core.Exitf(core.ExitRefused, "--key: %s does not contain a public key", text)
}

func auditVerify(a *core.App) *cobra.Command {
	var from treeFlags
	var outside []string
	c := &cobra.Command{
		Use: "verify", Short: "Rehash the whole log and compare it with the signed checkpoints", Args: cobra.NoArgs,
		Long: "Hash every record of a log and compare the resulting Merkle tree with the tiles and signed checkpoints that the\n" +
			"orchestrator stored, and with any checkpoints that you saved elsewhere. Records that were changed, moved, inserted or\n" +
			"removed are reported. If history was dropped, say where it begins, and check that only what was announced is missing.",
		Example: "  shardy audit verify --data-dir /var/lib/shardy\n" +
			"  shardy audit verify --log esdb://127.0.0.1:2113?tls=false --tiles tree --key server.pub --checkpoint may.checkpoint",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			r, err := verifyLog(ctx, from, outside)
			if err != nil {
				return err
			}
			if a.JSON {
				err = a.PrintJSON(r)
			} else {
				err = showVerified(a, r)
			}
			if err == nil && !r.Clean() {
				err = core.Exitf(core.ExitFailed, "%s: %s", mismatchText(r), phrase.Count(r.Findings, "finding"))
			}
			return err
		}),
	}
	from.addFlags(a, c)
	c.Flags().StringArrayVar(&outside, "checkpoint", nil, "file with a signed checkpoint that was saved elsewhere (may be repeated)")
	return c
}

func verifyLog(ctx context.Context, from treeFlags, outside []string) (r transparency.Report, err error) {
	opts := transparency.VerifyOptions{OwnStreams: true}
	if opts.Key, err = from.publicKey(); err != nil {
		return r, err
	}
	for _, name := range outside {
		signed, err := core.ReadSigned(name, transparency.MaxCheckpointBytes)
		if err != nil {
			return r, err
		}
		opts.Outside = append(opts.Outside, signed)
	}
	if from.log.Backup != "" {
		return verifyBackup(ctx, from, opts)
	}
	log, err := openEventLog(ctx, &from.log)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	dir := from.treeDir()
	if dir == "" && len(outside) == 0 {
		return verifyRestored(ctx, log, opts)
	}
	if opts.Key == nil {
		return r, core.Usagef("the orchestrator's public key is unknown: give --key")
	}
	r, err = transparency.Verify(ctx, log, dir, opts)
	return r, treeError(err)
}

// verifyRestored verifies a log that has not been served since its restore. Such a log has no tree yet, but its last
// event has a signed checkpoint of all the others. For any other log, a missing tree leaves events unchecked.
func verifyRestored(ctx context.Context, log events.Log, opts transparency.VerifyOptions) (transparency.Report, error) {
	noTree := core.Exitf(core.ExitNotFound,
		"nothing to compare with: no Merkle tree found for this log; give --tiles or --checkpoint")
	restores, _, err := transparency.Restores(ctx, log, opts.Key)
	if err != nil {
		return transparency.Report{}, treeError(err)
	}
	if len(restores) == 0 || opts.Key == nil {
		return transparency.Report{}, noTree
	}
	r, err := transparency.Verify(ctx, log, "", opts)
	if err == nil && r.Clean() && r.Events > restores[len(restores)-1].Kept+1 {
		return transparency.Report{}, noTree
	}
	return r, treeError(err)
}

// treeError attaches an exit code to the errors of packages transparency and events.
func treeError(err error) error {
	if err == nil {
		return nil
	}
	for _, refusal := range []error{
		transparency.ErrSignature, transparency.ErrCheckpoint, transparency.ErrProofText, transparency.ErrLeaf, events.ErrInvalid, events.ErrDenied,
		backup.ErrRefused,
	} {
		if errors.Is(err, refusal) {
			return core.Exitf(core.ExitRefused, "%w", err)
		}
	}
	for _, missing := range []error{
		transparency.ErrNotLeaf, transparency.ErrBeyond, transparency.ErrNone, transparency.ErrGone, events.ErrNotFound, events.ErrDeleted,
	} {
		if errors.Is(err, missing) {
			return core.Exitf(core.ExitNotFound, "%w", err)
		}
	}
	if errors.Is(err, events.ErrUnavailable) {
		return core.Exitf(core.ExitUnavailable, "%w", err)
	}
	return err
}

// onlyScavenged reports whether scavenged records of other applications explain all findings.
func onlyScavenged(r transparency.Report) bool {
	f, _ := r.First()
	return r.Findings == 1 && f.Kind == transparency.Scavenged
}

// only reports whether all findings are of one kind.
func only(r transparency.Report, kind transparency.Kind) bool {
	return r.Findings == int64(len(r.Found)) && !slices.ContainsFunc(r.Found, func(f transparency.Finding) bool { return f.Kind != kind })
}

func mismatchText(r transparency.Report) string {
	if only(r, transparency.Lost) {
		return "a restore has lost events that were signed"
	}
	if only(r, transparency.Dropped) {
		return "a checkpoint can only be verified against the backup"
	}
	if only(r, transparency.Unannounced) {
		return "the dropped history is not what was announced"
	}
	if onlyScavenged(r) {
		return "checkpoints of an earlier release can no longer be verified"
	}
	if first, _ := r.First(); only(r, transparency.Outside) && first.Index == r.Events {
		return "the log ends before a checkpoint; it was cut short, unless it is a backup from before that checkpoint"
	}
	return "the log does not match what was signed"
}

func showVerified(a *core.App, r transparency.Report) error {
	verdict := "clean: the log matches what was signed"
	if !r.Clean() {
		verdict = phrase.Count(r.Findings, "finding") + ": " + mismatchText(r)
	}
	err := a.PrintFields("verdict", verdict,
		"log", fmt.Sprintf("%s, root %s", phrase.Count(r.Events, "event"), r.Root),
		"skipped", foreignText(r.Foreign),
		"tree", fmt.Sprintf("%d leaves, signed up to %d; %d of %s match", r.TreeSize, r.Signed, r.Matched, phrase.Count(r.Checkpoints, "checkpoint")),
		"speed", fmt.Sprintf("%.0f events/s, %.2f s", r.EventsPerS, r.Seconds))
	if err == nil && r.Horizon != nil {
		err = a.PrintFields("history", r.Horizon.String())
	}
	for _, restore := range r.Restores {
		if err == nil {
			err = a.PrintFields("restored", restore.String())
		}
	}
	for _, o := range r.Outside {
		result := "matches"
		if o.Lost {
			result = "LOST IN A RESTORE"
		} else if o.Dropped {
			result = "CANNOT BE COMPARED: it ends within dropped history"
		} else if !o.Matches && onlyScavenged(r) {
			result = "cannot be verified"
		} else if !o.Matches {
			result = "DOES NOT MATCH"
		}
		if err == nil {
			err = a.PrintFields("external checkpoint", fmt.Sprintf("%s, %d leaves: %s", o.Origin, o.Size, result))
		}
	}
	if err == nil {
		err = a.PrintLines(retentionLines(r.Retention)...)
	}
	for _, f := range r.Found {
		if err == nil {
			err = a.PrintLine("%s", f)
		}
	}
	return err
}

// ProofResult is the --json output of "audit prove" and "audit verify-proof".
type ProofResult struct {
	Stream   string `json:"stream"`
	Revision uint64 `json:"revision"`
	Type     string `json:"type"`
	EventID  string `json:"event_id"`
	Index    int64  `json:"index"`
	Size     int64  `json:"size"`
	Origin   string `json:"origin"`
	Root     string `json:"root"` // base64
	Hashes   int    `json:"hashes"`
	Proof    string `json:"proof,omitempty"` // c2sp.org/tlog-proof
}

func describeProof(r events.Record, c transparency.Checkpoint, e transparency.Evidence) ProofResult {
	return ProofResult{
		Stream: r.Stream, Revision: r.Rev, Type: r.Type, EventID: r.ID.String(), Index: e.Proof.Index, Size: c.Size,
		Origin: c.Origin, Root: c.Root.String(), Hashes: len(e.Proof.Hashes),
	}
}

func auditProve(a *core.App) *cobra.Command {
	var from treeFlags
	var stream, to string
	var rev uint64
	c := &cobra.Command{
		Use: "prove", Short: "Write a proof that a record is in the log", Args: cobra.NoArgs,
		Long: "Write a record, its inclusion proof and the signed checkpoint in the c2sp.org/tlog-proof format. Anyone who has the\n" +
			"orchestrator's public key can verify it offline, with shardy audit verify-proof or any tool for that format.",
		Example: "  shardy audit prove --data-dir /var/lib/shardy --stream job-01jd2h7k3m5n7p9r1t3v5x7z9b --revision 4 --out verdict.tlog-proof",
		RunE: a.RunE(func(ctx context.Context, _ []string) (err error) {
			prove := proveRecord
			if from.log.Backup != "" {
				prove = proveInBackup
			}
			e, key, err := prove(ctx, from, stream, rev)
			if err != nil {
				return treeError(err)
			}
			r, signed, err := e.Verify(key)
			if err != nil {
				return treeError(err)
			}
			p := describeProof(r, signed, e)
			if a.JSON && to == "-" {
				p.Proof = string(e.Text())
				return a.PrintJSON(p)
			}
			out, err := a.Workspace().OpenOutput(ctx, to)
			if err != nil {
				return err
			}
			_, err = out.Write(e.Text())
			if err = out.Finish(err); err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(p)
			}
			a.Logf("leaf %d of %d, signed by %s; check it with --key %s", p.Index, p.Size, p.Origin, hex.EncodeToString(key))
			return nil
		}),
	}
	from.addFlags(a, c)
	c.Flags().StringVar(&stream, "stream", "", "stream of the record, for example job-01jd2h7k3m5n7p9r1t3v5x7z9b")
	c.Flags().Uint64Var(&rev, "revision", 0, "revision of the record within its stream, starting at 0")
	core.OutputFlag(c, &to, "out", "", "-", "output file, or - for stdout")
	for _, name := range []string{"stream", "revision"} {
		if err := c.MarkFlagRequired(name); err != nil {
			panic(err) // the flag was defined above
		}
	}
	return c
}

// proveRecord returns the evidence for a record, and the key with which it must verify.
func proveRecord(ctx context.Context, from treeFlags, stream string, rev uint64) (e transparency.Evidence, key ed25519.PublicKey, err error) {
	key, err = from.publicKey()
	if err != nil {
		return e, nil, err
	}
	if key == nil {
		return e, nil, core.Usagef("the orchestrator's public key is unknown: give --key")
	}
	dir := from.treeDir()
	if dir == "" {
		return e, nil, core.Exitf(core.ExitNotFound, "no Merkle tree found for this log: give --tiles")
	}
	log, err := openEventLog(ctx, &from.log)
	if err != nil {
		return e, nil, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	tree, err := transparency.Open(ctx, dir, log, nil, transparency.Options{OwnStreams: true})
	if err != nil {
		return e, nil, err
	}
	defer func() { err = errors.Join(err, tree.Close()) }()
	e, err = tree.Evidence(ctx, stream, rev)
	if errors.Is(err, transparency.ErrGone) {
		if horizon, _ := transparency.ReadHorizon(ctx, log); horizon != nil { // The error is right without the addition.
			err = fmt.Errorf("%w: the history is %s", err, horizon)
		}
	}
	return e, key, err
}

func auditVerifyProof(a *core.App) *cobra.Command {
	var key string
	c := &cobra.Command{
		Use: "verify-proof FILE", Short: "Verify a proof from audit prove offline, using only the orchestrator's public key", Args: cobra.ExactArgs(1),
		Example: "  shardy audit verify-proof verdict.tlog-proof --key server.pub",
		RunE: a.RunE(func(_ context.Context, args []string) error {
			public, err := parseServerKey(key)
			if err != nil {
				return err
			}
			text, err := a.Workspace().ReadInput(args[0], transparency.MaxProofBytes)
			if err != nil {
				return err
			}
			if text, err = written.Signed(text); err != nil {
				return core.Exitf(core.ExitRefused, "%s: %w", args[0], err)
			}
			e, err := transparency.ParseEvidence(text)
			if err != nil {
				return treeError(err)
			}
			r, signed, err := e.Verify(public)
			if err != nil {
				return treeError(err)
			}
			if a.JSON {
				return a.PrintJSON(describeProof(r, signed, e))
			}
			return a.PrintFields("verdict", "the record is in the log", "record", fmt.Sprintf("%s revision %d, %s, event %s", r.Stream, r.Rev, r.Type, r.ID),
				"leaf", fmt.Sprintf("%d of %d", e.Proof.Index, signed.Size), "signed by", signed.Origin)
		}),
	}
	keyFlag(c, &key)
	if err := c.MarkFlagRequired("key"); err != nil {
		panic(err) // the flag was defined one line above
	}
	return c
}
