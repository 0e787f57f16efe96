package audit

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// CheckOptions configures [Check].
type CheckOptions struct {
	// Key is the orchestrator's public key, obtained from a trusted source. If it is nil, Check
	// uses the key in the bundle.
	Key ed25519.PublicKey
	// Runner runs the module again. If it is nil, the module is not run.
	Runner Runner
	// MaxFound is the maximum number of faults to list. The default is 20.
	MaxFound int
}

// Checked is the result of [Check]. Its JSON form is a documented contract.
type Checked struct {
	Job          string          `json:"job"`
	Sound        bool            `json:"sound"` // there are no faults, and every command could be replayed
	Records      uint64          `json:"records"`
	Streams      uint64          `json:"streams"`
	Commands     uint64          `json:"commands"`
	Undecidable  uint64          `json:"undecidable"`
	Evidence     Evidence        `json:"evidence"`
	Anchor       *Anchored       `json:"anchor,omitempty"` // nil without a valid checkpoint
	Contents     int             `json:"contents"`
	Missing      []string        `json:"missing"`           // hashes of referenced blobs that the bundle lacks
	Deleted      string          `json:"deleted,omitempty"` // when and by whom the job's content was deleted
	Phase        string          `json:"phase"`
	Verdict      *Ruling         `json:"verdict,omitempty"`
	Contradicted []Contradiction `json:"contradicted"`
	Rerun        *Rerun          `json:"rerun,omitempty"` // set if CheckOptions.Runner was given
	Unproven     []string        `json:"unproven"`
	Faults       uint64          `json:"faults"`
	Found        []Divergence    `json:"found"` // the first MaxFound faults

	Story *auditv1.Story `json:"-"`
}

// Ruling is a job's latest verdict.
type Ruling struct {
	// Basis names the rule that decided the verdict: "quorum", "referee", "single", "known answer",
	// "known worker" or "segments". It is empty if no result was decided.
	Basis        string   `json:"basis"`
	DeadLetter   string   `json:"dead_letter,omitempty"` // the dead-letter reason
	Status       string   `json:"status"`
	Fuel         uint64   `json:"fuel"`
	Checksum     string   `json:"checksum"` // hex
	Output       string   `json:"output"`   // SHA-256, hex
	Agreeing     []uint32 `json:"agreeing"`
	Contradicted []uint32 `json:"contradicted"`
}

// A Contradiction is the evidence against a worker whose result differs from the verdict.
type Contradiction struct {
	Slot    uint32 `json:"slot"`
	Attempt uint32 `json:"attempt"`
	Worker  string `json:"worker"` // public key, hex
	Group   string `json:"group"`
	Signed  bool   `json:"signed"`  // the worker's signature on its result is valid
	Said    string `json:"said"`    // checksum of the worker's result, hex
	Decided string `json:"decided"` // checksum of the accepted result, hex; empty if there is none
	Refuted bool   `json:"refuted"` // a rerun of the module differs from the worker's result
}

// Check verifies a bundle offline: its format, its checksum, the inclusion proofs, and every
// decision, signature, placement, result checksum and blob. It returns an error only if the file
// cannot be checked or ctx is done. Faults in a well-formed bundle are reported in the result.
func Check(ctx context.Context, file []byte, o CheckOptions) (Checked, error) {
	u, err := parseBundle(file)
	if err != nil {
		return Checked{}, err
	}
	if o.MaxFound < 1 {
		o.MaxFound = defaultMaxFound
	}
	found := findings{max: o.MaxFound}
	c := newCase(u.job, u.records)
	anchor := u.checkAnchor(o.Key, &found)
	contents := u.checkContents(c, &found)
	report, err := c.replay(ctx, contents, o.MaxFound, &found)
	if err != nil {
		return Checked{}, err
	}
	story := c.story(report)
	out := Checked{
		Job: u.job, Records: uint64(len(u.records)), Streams: report.Streams, Commands: report.Commands,
		Undecidable: report.Undecidable, Evidence: report.Evidence, Anchor: anchor, Contents: len(contents),
		Missing: missing(c, contents), Phase: phrase.Of(story.Phase), Story: story,
	}
	if err := actors.Deleted(story.Deleted); err != nil {
		out.Deleted = err.Error()
	}
	out.setVerdict(story)
	out.checkComplete(c, story, &found)
	if o.Runner != nil {
		if err := out.rerun(ctx, c, contents, o.Runner, &found); err != nil {
			return Checked{}, err
		}
	}
	out.Faults, out.Found = found.count, append([]Divergence{}, found.kept...)
	out.Sound = out.Faults == 0 && out.Undecidable == 0
	out.Unproven = out.unproven(story, o)
	story.Unproven, story.Evidence = out.Unproven, evidence(Report{
		Commands: report.Commands, Undecidable: report.Undecidable, Evidence: report.Evidence, Divergences: out.Faults, Found: out.Found,
	})
	return out, nil
}

// Describe summarises a bundle and returns the key that it contains. It verifies only the bundle's
// format and hashes.
func Describe(file []byte) (Bundled, ed25519.PublicKey, error) {
	u, err := parseBundle(file)
	if err != nil {
		return Bundled{}, nil, err
	}
	var found findings
	c := newCase(u.job, u.records)
	contents := u.checkContents(c, &found)
	return Bundled{
		Job: u.job, Records: len(u.records), Anchored: u.anchor != nil, Contents: len(contents),
		Left: missing(c, contents), Bytes: int64(len(file)),
	}, u.anchor.GetKey(), nil
}

func missing(c *Case, h bundleBlobs) []string {
	out := []string{}
	for _, sum := range c.contents() {
		if _, ok := h[sum]; !ok {
			out = append(out, hex.EncodeToString(sum[:]))
		}
	}
	return out
}

// setVerdict fills in the latest verdict and the evidence against the contradicted workers of all
// rounds.
func (out *Checked) setVerdict(s *auditv1.Story) {
	out.Contradicted = []Contradiction{}
	for _, round := range s.Rounds {
		v := round.Verdict
		if v == nil {
			continue
		}
		decided := v.Checksum
		if len(v.KnownChecksum) > 0 {
			decided = v.KnownChecksum
		}
		attempts := returnedAttempts(round)
		for _, n := range v.Contradicted {
			a := attempts[n]
			if a == nil {
				continue // the replay has already reported the missing result
			}
			out.Contradicted = append(out.Contradicted, Contradiction{
				Slot: n, Attempt: a.Attempt, Worker: hex.EncodeToString(a.Worker), Group: a.Group,
				Signed: a.GetResult().GetSignature() == auditv1.SignatureState_SIGNATURE_STATE_VERIFIED,
				Said:   hex.EncodeToString(a.GetResult().GetChecksum()), Decided: hex.EncodeToString(decided),
			})
		}
		out.Verdict = ruling(v)
	}
	if s.Phase == auditv1.JobPhase_JOB_PHASE_OPEN || s.Phase == auditv1.JobPhase_JOB_PHASE_CANCELLED {
		out.Verdict = nil
	}
}

func ruling(v *auditv1.Verdict) *Ruling {
	r := &Ruling{
		Status: rulingStatus(v), Fuel: v.Fuel, Checksum: hex.EncodeToString(v.Checksum),
		Output: hex.EncodeToString(v.GetOutput().GetSha256()), Agreeing: append([]uint32{}, v.Agreeing...),
		Contradicted: append([]uint32{}, v.Contradicted...),
	}
	if v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_UNSPECIFIED {
		r.Basis = phrase.Of(v.Basis)
	}
	if v.DeadLetter != eventv1.DeadLetterReason_DEAD_LETTER_REASON_UNSPECIFIED {
		r.DeadLetter = phrase.Of(v.DeadLetter)
	}
	return r
}

// rulingStatus returns the value of Ruling.Status. These strings are part of the JSON contract, so
// they do not follow the wording of package narrate.
func rulingStatus(v *auditv1.Verdict) string {
	switch v.Misfit {
	case eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH:
		return "an output of another length than the job wants"
	case eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE:
		return "an output with NaN or infinity, which the job does not allow"
	}
	return phrase.Of(v.Status)
}

// checkComplete checks for the records that every bundle must contain: the submission, and the slot
// records of each result that the job counted.
func (out *Checked) checkComplete(c *Case, s *auditv1.Story, found *findings) {
	if s.Spec == nil {
		found.add(&c.records[0], Cut, "the job's submission is not in the bundle")
	}
	slots := map[uint32]bool{}
	for _, round := range s.Rounds {
		for n := range returnedAttempts(round) {
			slots[n] = true
		}
	}
	for i := range c.records {
		r := &c.records[i]
		if r.Stream != jobPrefix+c.Job {
			continue
		}
		f, err := events.Decode(*r)
		if err != nil {
			continue
		}
		if f, ok := f.(*eventv1.ReplicaReturned); ok && !slots[f.Slot] {
			found.add(r, Replica, "the result of slot %d is not in the bundle", f.Slot)
		}
	}
}

// unproven lists the claims that the bundle does not prove even if it is sound.
func (out *Checked) unproven(s *auditv1.Story, o CheckOptions) []string {
	var list []string
	for _, line := range unproven(s) {
		if line == unprovenLog || out.Rerun.agrees() && slices.Contains(rerunProves, line) {
			continue
		}
		list = append(list, line)
	}
	switch {
	case out.Anchor == nil:
		list = append(list, "That these records are in any log. The bundle has no valid checkpoint.")
	case o.Key == nil:
		list = append(list, fmt.Sprintf("That the key belongs to the orchestrator. It was taken from the bundle (fingerprint %s). Check again with a key that you trust.", out.Anchor.Fingerprint))
	}
	if len(out.Missing) > 0 {
		list = append(list, fmt.Sprintf("The data of %s. The bundle contains only the hashes.", phrase.Count(len(out.Missing), "blob")))
	}
	return append(list, "That the job has no later records. A proof shows that a record is in the log, never that one is absent.")
}

// decidedSum returns the checksum of the result that the last round accepted or, for a ringer,
// expected.
func decidedSum(s *auditv1.Story) (sum [32]byte, ok bool) {
	if len(s.Rounds) == 0 {
		return sum, false
	}
	v := s.Rounds[len(s.Rounds)-1].Verdict
	return sum, copyHash(&sum, v.GetChecksum()) || copyHash(&sum, v.GetKnownChecksum())
}

func runSum(r Run) [32]byte {
	return quorum.Checksum(r.Status, r.Fuel, &eventv1.BlobRef{Sha256: r.Output[:]})
}
