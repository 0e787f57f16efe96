package dashboard

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// actionView is one action of a transaction with its supporting evidence.
type actionView struct {
	Number     int
	Kind       string
	State      badge // outcome of the action
	Summary    richText
	Properties []property
	Groups     []evidence  // results, grouped by checksum
	Pair       []statement // conflicting signed statements, or one anchored checkpoint
	Penalties  table       // set only for a slash
	Payees     table       // set only for a range settlement
	Approvals  []signer
	Note       string
	Folded     bool
}

// HasDetails reports whether the action has anything to show beyond its description.
func (a actionView) HasDetails() bool {
	return len(a.Properties)+len(a.Groups)+len(a.Pair)+len(a.Approvals)+len(a.Penalties.Rows) > 0
}

// evidence is a group of signed results with the same checksum.
type evidence struct {
	Standing badge
	Checksum string
	Full     string
	Summary  string
	Results  table
}

// statement is a signed vote, result or checkpoint.
type statement struct {
	Title      string
	Properties []property
	Text       string // the signed content, if it is text
}

// visibleJobSpan returns a link to a job if this orchestrator has the job and the viewer may see
// it. Otherwise it returns the ID as plain text.
func (pg *ledgerPages) visibleJobSpan(ctx context.Context, q *pageRequest, id string) textSpan {
	if events.CheckEntityID(id) == nil {
		if j, err := pg.model.Job(ctx, id); err == nil && q.Viewer.seesJob(j.Tenant, j.Kind) {
			return textSpan{id, linkJob(id)}
		}
	}
	return textSpan{Text: phrase.Clip(sanitize(id), 100)}
}

// view builds the view of action a, which has the given index in its transaction.
func (t actionDescriber) view(index int, a *ledgerv1.Action, of *operatorv1.TransactionView, p *ledgerv1.Params) actionView {
	v := actionView{Number: index + 1, Kind: actionKindName(a), State: actionState(index, of.GetReceipt()), Summary: t.describe(a)}
	switch k := a.GetKind().(type) {
	case *ledgerv1.Action_TaskVerified:
		t.addSettlement(&v, k.TaskVerified, p)
	case *ledgerv1.Action_RangeSettlement:
		t.addRange(&v, k.RangeSettlement, p)
	case *ledgerv1.Action_RulesChange:
		v.Approvals = approvalsOf(k.RulesChange.GetApprovals(), t.names)
	case *ledgerv1.Action_ConsensusMismatch:
		t.addSlash(&v, k.ConsensusMismatch.GetDecision())
	case *ledgerv1.Action_Equivocation:
		t.addEquivocation(&v, k.Equivocation)
	case *ledgerv1.Action_LogAnchor:
		v.Pair = []statement{checkpointStatement("Checkpoint", k.LogAnchor.GetCheckpoint())}
	case *ledgerv1.Action_ValidatorSet:
		v.Approvals = approvalsOf(k.ValidatorSet.GetApprovals(), t.names)
	case *ledgerv1.Action_VoidSlash:
		v.Approvals = approvalsOf(k.VoidSlash.GetApprovals(), t.names)
	}
	return v
}

// actionState returns the outcome of one action. If any action fails, the whole transaction is
// rolled back.
func actionState(index int, r *ledgerv1.Receipt) badge {
	switch code := r.GetCode(); {
	case code == ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
		return badge{toneVerified, "Done"}
	case code == ledgerv1.ReceiptCode_RECEIPT_CODE_UNSPECIFIED:
		return badge{toneQuiet, "Unknown"}
	case int(r.GetAction()) == index:
		return refusedBadge(r)
	case int(r.GetAction()) > index:
		return badge{toneWaiting, "Rolled back"}
	}
	return badge{toneWaiting, "Not executed"}
}

func (t actionDescriber) moduleCell(hash []byte) cell {
	if t.module == nil {
		return hexCell(hash, "")
	}
	return t.module(hash)
}

// decisionProperties returns the properties that settlements and slashes share.
func (t actionDescriber) decisionProperties(d *ledgerv1.Decision) []property {
	word := textCell("no").withDetail("the results alone decided")
	if d.GetReferee() {
		word = textCell("yes").withDetail("the sender computed the job itself")
	}
	basis := phrase.Of(d.GetBasis())
	if offer.Sampled.In(d) {
		basis = "sample"
		word = textCell("not stated").withDetail("the sender accepts the result as part of a sampled pipeline")
	}
	props := []property{
		{"Decided checksum", hexCell(d.GetChecksum(), "")},
		{"Basis", textCell(basis)},
		{"Confirmed by the referee", word},
		{"Margin", textCell(strconv.Itoa(margin(d))).withDetail(fmt.Sprintf("%d agree, %d contradicted", len(d.GetAgreeing()), len(d.GetContradicted())))},
		{"Module", t.moduleCell(d.GetModule())},
		{"Input", hexCell(d.GetInput(), "")},
	}
	switch {
	case !offer.Forfeit.In(d):
	case offer.RestoredUs(d) != 0:
		props = append(props, property{"Forfeit", textCell("possibly").withDetail("the sender omits results that a restore has lost, or whose workers it has caught or banned")})
	default:
		props = append(props, property{"Forfeit", textCell("yes").withDetail("the sender omits workers that it has caught or banned")})
	}
	if n := offer.PolicyVersion(d); n > 0 {
		props = append(props, property{"Policy", textCell("version " + formatCount(n))})
	}
	if n := offer.LogSize(d); n > 0 {
		props = append(props, property{"Log size", textCell(formatCount(n) + " events")})
	}
	return props
}

// margin returns the number of workers by which the agreeing group exceeds the largest contradicted
// group.
func margin(d *ledgerv1.Decision) int {
	agree, groups, limit := map[string]bool{}, map[[32]byte]map[string]bool{}, 0
	for _, r := range d.GetAgreeing() {
		agree[string(r.GetWorker())] = true
	}
	for _, r := range d.GetContradicted() {
		sum := checksumOf(r)
		if groups[sum] == nil {
			groups[sum] = map[string]bool{}
		}
		groups[sum][string(r.GetWorker())] = true
		limit = max(limit, len(groups[sum]))
	}
	return len(agree) - limit
}

// checksumOf returns the checksum by which r is compared with other results.
func checksumOf(r *ledgerv1.Result) [32]byte {
	var out [32]byte
	copy(out[:], r.GetOutput())
	return proof.Checksum(r.GetStatus(), r.GetFuel(), out)
}

func (t actionDescriber) addSettlement(v *actionView, s *ledgerv1.Settlement, p *ledgerv1.Params) {
	d := s.GetDecision()
	v.Properties = append([]property{{"Price", moneyCell(s.GetPrice()).withDetail("per result, before the bonus")}}, t.decisionProperties(d)...)
	sum := d.GetChecksum()
	v.Groups = []evidence{{
		Standing: badge{toneVerified, "paid"}, Checksum: shortKey(sum), Full: hex.EncodeToString(sum),
		Summary: phrase.Count(len(d.GetAgreeing()), "signed result"), Results: t.resultTable(v.Number, "Paid results", d.GetAgreeing(), true, s.GetPrice()),
	}}
	if bonus := p.GetStakeBonusPpm(); bonus > 0 {
		v.Note = fmt.Sprintf("Each worker earns the price plus a bonus of up to %s, depending on its stake at that block; %s of the payment goes to the treasury. The rest of the escrow was refunded.", formatPPM(bonus), formatPPM(p.GetTreasuryPpm()))
	}
}

func (t actionDescriber) addSlash(v *actionView, d *ledgerv1.Decision) {
	v.Properties = t.decisionProperties(d)
	sum := d.GetChecksum()
	v.Groups = []evidence{{
		Standing: badge{toneVerified, "agree"}, Checksum: shortKey(sum), Full: hex.EncodeToString(sum),
		Summary: phrase.Count(len(d.GetAgreeing()), "signed result"), Results: t.resultTable(v.Number, "Agreeing results", d.GetAgreeing(), false, 0),
	}}
	var order [][32]byte
	by := map[[32]byte][]*ledgerv1.Result{}
	for _, r := range d.GetContradicted() {
		sum := checksumOf(r)
		if by[sum] == nil {
			order = append(order, sum)
		}
		by[sum] = append(by[sum], r)
	}
	for _, sum := range order {
		v.Groups = append(v.Groups, evidence{
			Standing: badge{toneDead, contradictedText}, Checksum: shortKey(sum[:]), Full: hex.EncodeToString(sum[:]),
			Summary: phrase.Count(len(by[sum]), "signed result"), Results: t.resultTable(v.Number, "Contradicted results", by[sum], false, 0),
		})
	}
}

// resultTable lists signed results that share one checksum. If paid is true, it adds a price
// column.
func (t actionDescriber) resultTable(action int, caption string, all []*ledgerv1.Result, paid bool, price uint64) table {
	titles := []string{"Worker", "Slot#", "Checksum", "Status~", "Fuel#~", "Output~"}
	if paid {
		titles = append(titles, "Price#")
	}
	out := table{Caption: caption, Compact: true, Columns: columns(titles...), Empty: emptyState{Title: "No results"}}
	for i, r := range all {
		sum := checksumOf(r)
		cells := []cell{
			accountCell(r.GetWorker(), t.names), countCell(r.GetSlot()), hexCell(sum[:], ""), textCell(phrase.Of(r.GetStatus())), countCell(r.GetFuel()), hexCell(r.GetOutput(), ""),
		}
		if paid {
			cells = append(cells, moneyCell(price))
		}
		out.add(fmt.Sprintf("%d-%s-%d-%x", action, domID(caption), i, sum[:4]), cells...)
	}
	return out
}

func (t actionDescriber) addEquivocation(v *actionView, e *ledgerv1.Equivocation) {
	switch k := e.GetKind().(type) {
	case *ledgerv1.Equivocation_Votes:
		v.Pair = []statement{voteStatement("First vote", k.Votes.GetFirst()), voteStatement("Second vote", k.Votes.GetSecond())}
	case *ledgerv1.Equivocation_RoundVotes:
		p := k.RoundVotes
		v.Properties = []property{{"Height", countCell(p.GetHeight())}, {"Round", countCell(p.GetRound())}}
		v.Pair = []statement{roundVoteStatement("First vote", p.GetFirst()), roundVoteStatement("Second vote", p.GetSecond())}
	case *ledgerv1.Equivocation_Checkpoints:
		v.Pair = []statement{checkpointStatement("First checkpoint", k.Checkpoints.GetFirst()), checkpointStatement("Second checkpoint", k.Checkpoints.GetSecond())}
	case *ledgerv1.Equivocation_Results:
		v.Properties = []property{{"Module", t.moduleCell(k.Results.GetModule())}, {"Input", hexCell(k.Results.GetInput(), "")}}
		v.Pair = []statement{resultStatement("First result", k.Results.GetFirst()), resultStatement("Second result", k.Results.GetSecond())}
	}
}

func voteStatement(title string, v *ledgerv1.Vote) statement {
	return statement{Title: title, Properties: []property{
		{"Block", hexCell(v.GetBlock(), "")},
		{"Height", countCell(v.GetHeight())},
		{"View", countCell(v.GetView())},
		{"Validators", textCell("version " + formatCount(v.GetValidatorsVersion()))},
		{"Signature", hexCell(v.GetSignature(), "")},
	}}
}

func roundVoteStatement(title string, v *ledgerv1.RoundVote) statement {
	proposal := textCell("none")
	if len(v.GetProposal()) > 0 {
		proposal = hexCell(v.GetProposal(), "")
	}
	return statement{Title: title, Properties: []property{{"Proposal", proposal}, {"Signature", hexCell(v.GetSignature(), "")}}}
}

func resultStatement(title string, r *ledgerv1.Result) statement {
	sum := checksumOf(r)
	return statement{Title: title, Properties: []property{
		{"Checksum", hexCell(sum[:], "")},
		{"Output", hexCell(r.GetOutput(), "")},
		{"Slot", countCell(r.GetSlot())},
		{"Token", countCell(r.GetToken())},
		{"Fuel", countCell(r.GetFuel())},
		{"Status", textCell(phrase.Of(r.GetStatus()))},
		{"Attestation", hexCell(r.GetAttestation(), "")},
	}}
}

// checkpointStatement displays a signed log checkpoint.
func checkpointStatement(title string, note []byte) statement {
	s := statement{Title: title}
	if h, err := checkpoint.Read(note); err == nil {
		s.Properties = []property{{"Log", textCell(h.Origin)}, {"Size", countCell(h.Size)}, {"Root", hexCell(h.Root[:], "")}}
	}
	var lines [][]byte
	for line := range bytes.Lines(note[:min(len(note), 2048)]) {
		lines = append(lines, []byte(sanitize(string(bytes.TrimRight(line, "\n")))))
	}
	s.Text = string(bytes.Join(lines, []byte("\n")))
	return s
}

func approvalsOf(all []*ledgerv1.ValidatorSignature, n validatorNames) []signer {
	var out []signer
	for _, s := range all {
		out = append(out, signer{Name: n.label(s.GetValidator()), Href: linkAccount(s.GetValidator()), Signed: true})
	}
	return out
}

// shownPenalties is the maximum number of workers in a slash whose penalties are looked up.
const shownPenalties = 16

// penalties returns the current state of the penalties that a slash imposed.
func (lr *ledgerReader) penalties(ctx context.Context, t *operatorv1.TransactionView, dec *ledgerv1.Decision, now *operatorv1.GetLedgerResponse, n validatorNames) (table, error) {
	out := table{Caption: "Penalties", Compact: true, Columns: columns("Worker", "Penalty", "Amount#")}
	all := dec.GetContradicted()
	for _, r := range all[:min(len(all), shownPenalties)] {
		res, err := lr.Ledger.GetProof(ctx, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Penalty{Penalty: &operatorv1.PenaltyPlace{
			Orchestrator: t.GetBody().GetSender(), Worker: r.GetWorker(), Job: dec.GetJob(),
		}}})
		if errors.Is(err, ErrNotFound) {
			res, err = nil, nil
		}
		if err != nil {
			return out, err
		}
		status, amount := badgeCell(toneWaiting, "Closed").withDetail("distributed, or voided by the validators"), emptyCell()
		if b := res.GetProof().GetValue(); len(b) > 0 {
			p := &ledgerv1.Penalty{}
			if err := proto.Unmarshal(b, p); err != nil {
				return out, err
			}
			status = badgeCell(toneMismatch, "Frozen").withDetail("until block " + formatCount(p.GetDue()) + ", then half is burned and half goes to the workers that were right")
			amount = moneyCell(p.GetAmount())
		}
		out.add("penalty-"+dec.GetJob()+"-"+hex.EncodeToString(r.GetWorker()), accountCell(r.GetWorker(), n), status, amount)
	}
	return out, nil
}

// addRange adds the details of one part of a range.
func (t actionDescriber) addRange(v *actionView, r *ledgerv1.RangeSettlement, p *ledgerv1.Params) {
	sequence := textCell(formatCount(r.GetSequence()))
	if len(r.GetAfterWorker()) > 0 || !r.GetLast() {
		sequence = sequence.withDetail("one of several parts of a range")
	}
	v.Properties = []property{{"Sequence number", sequence}, {"Root of the verdicts", hexCell(r.GetRoot(), "")}}
	if height := r.GetPreviousHeight(); height > 0 {
		v.Properties = append(v.Properties, property{"Previous settlement", linkCell("block "+formatCount(height), linkBlock(height))})
	}
	v.Payees = table{Caption: "Paid workers", Compact: true, Columns: columns("Worker", "Results#", "Price#")}
	for i, payee := range r.GetPayees() {
		v.Payees.add(fmt.Sprintf("%d-payee-%d", v.Number, i), accountCell(payee.GetWorker(), t.names), countCell(payee.GetResults()), moneyCell(payee.GetAmount()))
	}
	v.Note = fmt.Sprintf("Each worker earns the price plus a bonus of up to %s, depending on its stake at that block; %s of the payment goes to the treasury.",
		formatPPM(p.GetStakeBonusPpm()), formatPPM(p.GetTreasuryPpm()))
}
