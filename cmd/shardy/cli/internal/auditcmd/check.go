package auditcmd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func auditCheck(a *core.App) *cobra.Command {
	var key string
	var rerun, story bool
	var limit time.Duration
	c := &cobra.Command{
		Use: "check BUNDLE", Short: "Verify a bundle offline", Args: cobra.ExactArgs(1),
		Long: "Verify a bundle offline. This checks that the bundle is intact, that its records are in a log signed by the key, that\n" +
			"every event follows from its command, and that all signatures, choices of workers, checksums and content are valid.\n\n" +
			"With --rerun, also run the module on the input in a sandbox and compare the result. This is the strongest check.",
		Example: "  shardy audit check verdict.bundle --key server.pub --rerun",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			file, err := a.ReadBinary(args[0], audit.MaxBundleBytes)
			if err != nil {
				return err
			}
			opts := audit.CheckOptions{}
			if key != "" {
				if opts.Key, err = parseServerKey(key); err != nil {
					return err
				}
			}
			if rerun {
				box, err := sandbox.New(sandbox.Config{RunTimeout: limit, MaxModuleMemory: link.MaxMemory, MaxPayload: link.MaxMemory})
				if err != nil {
					return err
				}
				defer box.Close()
				defer a.Waiting("the module to compile and run")()
				opts.Runner = sandboxRunner{box, limit}
			}
			r, err := audit.Check(ctx, file, opts)
			if errors.Is(err, audit.ErrNoBundle) || errors.Is(err, audit.ErrDamaged) || errors.Is(err, audit.ErrFormat) {
				return core.Exitf(core.ExitRefused, "%s: %w", args[0], err)
			}
			if err != nil {
				return err
			}
			return showChecked(a, r, story)
		}),
	}
	c.Flags().StringVar(&key, "key", "", "orchestrator's public key, in hex as shardy status prints it or as a c2sp.org/signed-note verifier key, or a file with either (default: the key in the bundle)")
	c.Flags().BoolVar(&rerun, "rerun", false, "run the module on the input and compare the result with the verdict")
	c.Flags().DurationVar(&limit, "run-timeout", 5*time.Minute, "kill the sandbox if the run takes longer than this")
	c.Flags().BoolVar(&story, "story", false, "also print how the verdict was reached, as audit explain does")
	return c
}

// sandboxRunner runs modules in a local sandbox for --rerun.
type sandboxRunner struct {
	box   *sandbox.Sandbox
	limit time.Duration
}

func (s sandboxRunner) Run(ctx context.Context, module, input []byte, spec *eventv1.JobSpec) (audit.Run, error) {
	name := sha256.Sum256(module)
	if err := s.box.Load(ctx, name, module); err != nil {
		return audit.Run{}, err
	}
	res, err := s.box.Run(ctx, sandbox.Task{
		Module: name, Input: input, FuelLimit: spec.GetFuelLimit(), MaxOutput: spec.GetOutput().GetMaxBytes(), Timeout: s.limit,
	})
	if err != nil {
		return audit.Run{}, err
	}
	return audit.Run{Status: eventv1.ResultStatus(res.Status), Fuel: res.FuelUsed, Output: sha256.Sum256(res.Output)}, nil
}

func showChecked(a *core.App, r audit.Checked, story bool) error {
	var err error
	if a.JSON {
		err = a.PrintJSON(r)
	} else {
		err = printCheckResult(a, r, story)
	}
	switch {
	case err != nil:
		return err
	case r.Faults > 0:
		return core.Exitf(core.ExitFailed, "the bundle has %s", phrase.Count(int64(r.Faults), "fault"))
	case r.Undecidable > 0:
		return core.Exitf(core.ExitFailed, "%s undecidable: this version no longer has the rules that applied at the time", phrase.Count(int64(r.Undecidable), "command"))
	case r.Rerun != nil && !r.Rerun.Ran:
		return core.Exitf(core.ExitFailed, "the module was not run: %s", r.Rerun.Why)
	}
	return nil
}

func printCheckResult(a *core.App, r audit.Checked, story bool) error {
	verdict := "sound: no faults found"
	if !r.Sound {
		verdict = "NOT SOUND"
	}
	e := r.Evidence
	pairs := []any{
		"bundle", verdict, "job", fmt.Sprintf("%s, %s", r.Job, r.Phase),
		"read", fmt.Sprintf("%d records in %d streams, %d commands replayed", r.Records, r.Streams, r.Commands),
		"evidence", fmt.Sprintf("%d signatures, %d placements, %d checksums", e.Attestations, e.Placements, e.Checksums),
		"contents", fmt.Sprintf("%d verified, %d not in the bundle", r.Contents, len(r.Missing)), "note", r.Deleted,
	}
	if at := r.Anchor; at != nil {
		keySource := "the key in the bundle, which is unverified without --key"
		if at.Trusted {
			keySource = "the key given with --key"
		}
		pairs = append(pairs, "log", fmt.Sprintf("%d records proven in %s, %d leaves", at.Proofs, at.Origin, at.Size),
			"signed by", fmt.Sprintf("%s, fingerprint %s", keySource, at.Fingerprint))
	}
	if v := r.Verdict; v != nil {
		pairs = append(pairs, "verdict", rulingText(v))
	}
	if x := r.Rerun; x != nil && x.Ran {
		pairs = append(pairs, "rerun", fmt.Sprintf("%s, %d fuel, value %s: %s", x.Status, x.Fuel, x.Checksum, agreement(x.Agrees)))
	}
	for _, x := range r.Contradicted {
		pairs = append(pairs, "contradicted", contradictionText(x))
	}
	if err := a.PrintFields(pairs...); err != nil {
		return err
	}
	var lines []string
	for _, d := range r.Found {
		lines = append(lines, "wrong: "+d.String())
	}
	for _, u := range r.Unproven {
		lines = append(lines, "not proven: "+u)
	}
	if story {
		lines = append(append(lines, ""), audit.Tell(r.Story)...)
	}
	return a.PrintLines(lines...)
}

func rulingText(v *audit.Ruling) string {
	text := "verified"
	if v.DeadLetter != "" {
		text = v.DeadLetter
	}
	if v.Basis != "" {
		text += " by " + v.Basis
	}
	if v.Checksum != "" {
		text += ", value " + v.Checksum
	}
	return text
}

func agreement(agrees bool) string {
	if agrees {
		return "matches the verdict"
	}
	return "DOES NOT MATCH the verdict"
}

// contradictionText describes the evidence against a worker.
func contradictionText(x audit.Contradiction) string {
	verb := "returned"
	if x.Signed {
		verb = "signed"
	}
	text := fmt.Sprintf("worker %s %s %s for slot %d", x.Worker, verb, x.Said, x.Slot)
	if x.Refuted {
		text += "; the module gives a different result"
	}
	return text
}
