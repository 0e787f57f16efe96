package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// FederationSummary is the result of a demo with several operators. `shardy demo --orchestrators 4
// --json` prints it as its last line.
type FederationSummary struct {
	Orchestrators int      `json:"orchestrators"`
	Jobs          int      `json:"jobs"`
	Verified      int      `json:"verified"`
	DeadLettered  int      `json:"dead_lettered"`
	WrongResults  int      `json:"wrong_results"`
	Mismatches    int      `json:"mismatches"`
	Replayed      int      `json:"replayed_commands"`
	Divergences   int      `json:"divergences"`
	Height        uint64   `json:"height"`     // height of the block that was compared
	StateRoot     string   `json:"state_root"` // that block's state root, equal on all orchestrators
	Paid          uint64   `json:"paid"`       // number of jobs paid
	Refused       uint64   `json:"refused"`    // payments and slashes that the ledger refused
	Chains        []Chain  `json:"chains"`
	Accounts      []Holder `json:"accounts"`
	Seconds       float64  `json:"seconds"`
	DataDir       string   `json:"data_dir"`
	SharedResults int      `json:"shared_results"` // results from the workers of other operators
}

// Chain is the head of one orchestrator's copy of the ledger.
type Chain struct {
	Name      string `json:"name"`
	Role      string `json:"role"`
	Height    uint64 `json:"height"`
	Block     string `json:"block"` // hash of the header
	StateRoot string `json:"state_root"`
}

// Holder is a ledger account whose proof has been verified. Amounts are in micro-units.
type Holder struct {
	Name          string `json:"name"`
	Kind          string `json:"kind"`
	Key           string `json:"key"`
	Balance       uint64 `json:"balance"`
	Stake         uint64 `json:"stake"`
	Earned        uint64 `json:"earned"`
	Slashed       uint64 `json:"slashed"`
	Settled       uint64 `json:"settled"`      // number of results paid
	Contradicted  uint64 `json:"contradicted"` // number of results slashed
	ReputationPPM uint64 `json:"reputation_ppm"`
	ProvenAt      uint64 `json:"proven_at"`  // block height of the proof
	Signatures    int    `json:"signatures"` // number of validators that signed that block
}

// add adds one orchestrator's totals to s.
func (s *FederationSummary) add(o Summary) {
	s.Orchestrators++
	s.Jobs += o.Jobs
	s.Verified += o.Verified
	s.DeadLettered += o.DeadLettered
	s.WrongResults += o.WrongResults
	s.Mismatches += o.Mismatches
	s.Replayed += o.Replayed
	s.Divergences += o.Divergences
}

// check returns ErrWrong unless every job was verified and paid, and exactly the dishonest workers
// were slashed.
func (s *FederationSummary) check() error {
	if s.WrongResults > 0 || s.DeadLettered > 0 || s.Verified != s.Jobs || s.Divergences > 0 {
		return fmt.Errorf("%w: %d of %d jobs verified, %d wrong, %d divergences in the replay",
			ErrWrong, s.Verified, s.Jobs, s.WrongResults, s.Divergences)
	}
	if s.Paid < uint64(s.Jobs) || s.Refused > 0 {
		return fmt.Errorf("%w: %d of %d jobs paid, and the ledger refused %d operations", ErrWrong, s.Paid, s.Jobs, s.Refused)
	}
	for _, h := range s.Accounts {
		if lied := h.Kind == string(liar); lied != (h.Slashed > 0) {
			return fmt.Errorf("%w: unexpected penalty for %s (%s): slashed %s",
				ErrWrong, h.Name, h.Kind, formatAmount(h.Slashed))
		}
	}
	return nil
}

// report prints the summary as text or as one line of JSON.
func (f *federation) report() error {
	if f.cfg.JSON {
		line, err := json.Marshal(f.sum)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(f.cfg.Out, "%s\n", line)
		return err
	}
	s := f.sum
	var b strings.Builder
	fmt.Fprintf(&b, "\n%d orchestrators of different operators: %d jobs, %d verified, %d paid, in %.1f s.\n",
		s.Orchestrators, s.Jobs, s.Verified, s.Paid, s.Seconds)
	fmt.Fprintf(&b, "All outputs match the reference. Replayed %d commands from the event logs with %d divergences.\n\n", s.Replayed, s.Divergences)
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	f.printFleet(w)
	fmt.Fprintln(w, "orchestrator\trole\theight\tstate root")
	for _, c := range s.Chains {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", c.Name, c.Role, c.Height, c.StateRoot)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	b.WriteByte('\n')
	w = tabwriter.NewWriter(&b, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "account\tbalance\tstake\tearned\tslashed\tresults\treputation\tproven at block\t")
	for _, h := range s.Accounts {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%.1f %%\t%d, %d signatures\t\n",
			h.Name, formatAmount(h.Balance), formatAmount(h.Stake), formatAmount(h.Earned), formatAmount(h.Slashed),
			h.Settled, float64(h.ReputationPPM)/1e4, h.ProvenAt, h.Signatures)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(&b, "\nEach account was verified by a light client that trusts only the genesis. Slashed funds stay frozen until the appeal\nperiod ends; then half is burned and half goes to the workers whose results were correct.\n\n")
	first := f.operators[0].dir
	fmt.Fprintf(&b, "Next steps:\n  shardy serve --mesh --data-dir %[1]s      then open http://127.0.0.1:7420/ledger\n  shardy audit replay --data-dir %[1]s\n", first)
	_, err := io.WriteString(f.cfg.Out, b.String())
	return err
}

// formatAmount formats an amount of micro-units in units.
func formatAmount(micro uint64) string { return fmt.Sprintf("%d.%06d", micro/unit, micro%unit) }
