package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ledgerPages serves the ledger summary and the pages of accounts, blocks and transactions. The
// pages of a single block and a single transaction are not live: they do not update while they are
// open.
type ledgerPages struct {
	model   *readmodel.Model
	ledger  *ledgerReader
	modules *moduleCatalog
}

func (pg *ledgerPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{
				name: "ledger", route: "/ledger", title: "Ledger", nav: "ledger", chain: true, every: 5 * time.Second, view: pg.summary,
			},
			{name: "accounts", route: "/ledger/accounts", title: "Accounts", nav: "accounts", chain: true, view: pg.accounts},
			{name: "account", route: "/ledger/accounts/{key}", title: "Account", nav: "accounts", chain: true, view: pg.account},
			{name: "blocks", route: "/ledger/blocks", title: "Blocks", nav: "blocks", chain: true, view: pg.blocks},
			{name: "block", route: "/ledger/blocks/{which}", title: "Block", nav: "blocks", view: pg.block},
			{name: "transactions", route: "/ledger/transactions", title: "Transactions", nav: "transactions", chain: true, view: pg.transactions},
			{name: "transaction", route: "/ledger/transactions/{id}", title: "Transaction", nav: "transactions", view: pg.transaction},
		},
	}
}

type ledgerView struct {
	Chain             string
	Verdict           richText // the ledger's status in one sentence
	Tone              tone
	Statistics        []statistic
	Properties        []property
	Validators        table
	Version           uint64
	Supply            supplyBar
	Settlement        []property
	Progress          []barSegment // settlements by outcome
	SettlementSummary richText
	Params            []property
	Blocks            table
}

func (pg *ledgerPages) summary(ctx context.Context, q *pageRequest) (any, error) {
	now, err := pg.ledger.status(ctx)
	if err != nil {
		return nil, err
	}
	head, err := pg.ledger.prove(ctx, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Supply{Supply: true}}, now)
	if err != nil {
		return nil, err
	}
	blocks, err := pg.ledger.ListBlocks(ctx, &operatorv1.ListBlocksRequest{PageSize: recentRows})
	if err != nil {
		return nil, err
	}
	v := &ledgerView{
		Chain: phrase.Clip(sanitize(now.GetChainId()), 40), Properties: ledgerProperties(now), Validators: validatorTable(now, head), Version: now.GetValidators().GetVersion(),
		Supply: newSupplyBar(now.GetSupply()), Params: paramProperties(now.GetParams()), Blocks: blockTable(blocks.GetBlocks(), now),
	}
	v.Verdict, v.Tone = ledgerSummary(now)
	v.Statistics = []statistic{
		{Name: "Height", Value: formatCount(now.GetHeight()), Href: linkBlocks()},
		{Name: "Accounts", Value: formatCount(now.GetAccounts()), Href: linkAccounts()},
		{Name: "Validators", Value: formatCount(len(now.GetValidators().GetValidators())), Href: linkLedger() + "#validators"},
		{Name: "Transactions pending on this node", Value: formatCount(now.GetConsensus().GetPending()), Href: linkTransactions()},
	}
	v.setSettlement(now.GetSettlement())
	return v, nil
}

// ledgerSummary describes this orchestrator's consensus status in one sentence.
func ledgerSummary(now *operatorv1.GetLedgerResponse) (richText, tone) {
	c := now.GetConsensus()
	block := textSpan{"block " + formatCount(now.GetHeight()), linkBlock(now.GetHeight())}
	switch {
	case c.GetRole() == "failed":
		return richText{textf("Consensus has stopped on this node: %s", phrase.Clip(sanitize(c.GetFailure()), 300))}, toneDead
	case c.GetNotVoting() != "":
		return richText{textf("This validator does not vote: %s. The latest block is ", phrase.Clip(sanitize(c.GetNotVoting()), 400)), block, textf(".")}, toneMismatch
	case len(c.GetAwaited()) > 0:
		return richText{textf("The ledger awaits the upgrade of %s. The latest block is ", awaitedNames(now)), block, textf(".")}, toneMismatch
	case c.GetStalled():
		return richText{textf("The ledger has stalled: a transaction has waited for %s. The latest block is ", pendingAge(c)), block, textf(".")}, toneDead
	}
	switch c.GetRole() {
	case "starting":
		return richText{textf("This orchestrator is catching up and has reached "), block, textf(".")}, toneRunning
	case "validator":
		if bytes.Equal(c.GetLeader(), c.GetKey()) {
			return richText{textf("This orchestrator is a validator and the current leader. The latest block is "), block, textf(".")}, toneVerified
		}
		if len(c.GetLeader()) == 0 {
			return richText{textf("This orchestrator is a validator; there is no leader at the moment. The latest block is "), block, textf(".")}, toneMismatch
		}
		return richText{textf("This orchestrator is a validator. The latest block is "), block, textf(".")}, toneVerified
	case "observer":
		return richText{textf("This orchestrator is an observer: it follows the ledger but does not vote. The latest block is "), block, textf(".")}, toneVerified
	}
	return richText{textf("The latest block is "), block, textf(".")}, toneQuiet
}

func pendingAge(c *operatorv1.ConsensusStatus) time.Duration {
	return time.Duration(c.GetPendingSeconds()) * time.Second
}

// awaitedNames lists the validators whose upgrade the ledger waits for, by their names or the start of their keys.
func awaitedNames(now *operatorv1.GetLedgerResponse) string {
	var names []string
	for _, v := range now.GetValidators().GetValidators() {
		if slices.ContainsFunc(now.GetConsensus().GetAwaited(), func(key []byte) bool { return bytes.Equal(key, v.GetKey()) }) {
			names = append(names, cmp.Or(phrase.Clip(sanitize(v.GetName()), 40), fmt.Sprintf("%.4x", v.GetKey())))
		}
	}
	return strings.Join(names, ", ")
}

func ledgerProperties(now *operatorv1.GetLedgerResponse) []property {
	c := now.GetConsensus()
	kept := textCell("all blocks")
	if low := now.GetLowHeight(); low > 1 {
		kept = linkCell("from block "+formatCount(low)+" on", linkBlock(low))
	}
	if s := now.GetSnapshotHeight(); s > 0 {
		kept = kept.withDetail("snapshot at " + formatCount(s))
	}
	props := []property{
		{"Latest block", hexCell(now.GetBlock(), linkBlock(now.GetHeight()))},
		{"Block time", microsCell(now.GetTimeUs())},
		{"State root", hexCell(now.GetState(), "")},
		{"Genesis", hexCell(now.GetGenesis(), linkBlock(0))},
		{"Stored blocks", kept},
	}
	if len(c.GetKey()) > 0 {
		props = append(props, property{"This orchestrator", accountCell(c.GetKey(), newValidatorNames(now)).withDetail(phrase.Clip(sanitize(c.GetRole()), 40))})
	}
	if age := pendingAge(c); age > 0 {
		props = append(props, property{"Oldest pending transaction", textCell(age.String())})
	}
	if c.GetRestarts() > 0 {
		props = append(props, property{"Consensus restarts", countCell(c.GetRestarts())})
	}
	return props
}

func microsCell(us int64) cell {
	if us <= 0 {
		return emptyCell()
	}
	return timeCell(time.UnixMicro(us))
}

// exactTimeCell displays a time both relatively and in full, for pages that do not update
// themselves.
func exactTimeCell(us int64) cell {
	c := microsCell(us)
	if us > 0 {
		c.More = formatTime(time.UnixMicro(us))
	}
	return c
}

// validatorNames maps validators' keys to their self-chosen names.
type validatorNames map[string]string

func newValidatorNames(now *operatorv1.GetLedgerResponse) validatorNames {
	n := validatorNames{}
	for _, v := range now.GetValidators().GetValidators() {
		if v.GetName() != "" {
			n[string(v.GetKey())] = phrase.Clip(sanitize(v.GetName()), 40)
		}
	}
	return n
}

// label returns the validator's name for key, or the abbreviated key if it has none.
func (n validatorNames) label(key []byte) string {
	if name := n[string(key)]; name != "" {
		return name
	}
	return shortKey(key)
}

// accountCell displays a link to an account, using its validator name if it has one.
func accountCell(key []byte, n validatorNames) cell {
	if len(key) == 0 {
		return emptyCell()
	}
	c := hexCell(key, linkAccount(key))
	if name := n[string(key)]; name != "" {
		c.Text, c.Mono, c.More = name, false, shortKey(key)
	}
	return c
}

// shortAccountCell is accountCell without the secondary line.
func shortAccountCell(key []byte, n validatorNames) cell {
	c := accountCell(key, n)
	c.More = ""
	return c
}

// accountSpan returns a link to an account for use in a sentence.
func accountSpan(key []byte, n validatorNames) textSpan {
	if len(key) == 0 {
		return textSpan{Text: "(none)"}
	}
	if name := n[string(key)]; name != "" {
		return textSpan{name, linkAccount(key)}
	}
	return textSpan{narrate.ShortHex(key), linkAccount(key)}
}

// validatorTable lists the validators, and marks the leader and the signers of the latest block.
func validatorTable(now *operatorv1.GetLedgerResponse, head certifiedProof) table {
	c, known := now.GetConsensus(), head.currentSet
	t := table{
		Caption: "Validators", Compact: true, Columns: columns("Validator", "Role", "Latest block", "Peer~"),
		Empty: emptyState{Title: "No validators", Text: "Blocks cannot be committed without validators."},
	}
	for _, v := range now.GetValidators().GetValidators() {
		part := badgeCell(toneQuiet, "Voter")
		if bytes.Equal(v.GetKey(), c.GetLeader()) {
			part = badgeCell(toneRunning, "Leader")
		}
		if bytes.Equal(v.GetKey(), c.GetKey()) {
			part = part.withDetail("this orchestrator")
		}
		signed := emptyCell()
		switch {
		case head.header.GetHeight() == 0:
			signed = textCell("genesis")
		case head.signed(v.GetKey()):
			signed = badgeCell(toneVerified, "Signed")
		case known:
			signed = badgeCell(toneWaiting, "Not needed")
			signed.Title = "The quorum was reached without this validator's signature"
		}
		if bytes.Equal(v.GetKey(), head.header.GetProposer()) {
			signed = signed.withDetail("proposer")
		}
		t.add(hex.EncodeToString(v.GetKey()), accountCell(v.GetKey(), newValidatorNames(now)), part, signed, peerCell(v))
	}
	return t
}

// peerCell displays a validator's first network address and the number of others.
func peerCell(v *ledgerv1.Validator) cell {
	c := emptyCell()
	if len(v.GetAddresses()) > 0 {
		c = textCell(v.GetAddresses()[0])
		if n := len(v.GetAddresses()); n > 1 {
			c = c.withDetail("and " + strconv.Itoa(n-1) + " more")
		}
	}
	return c
}

// setSettlement fills in the progress of this orchestrator's payments.
func (v *ledgerView) setSettlement(s *operatorv1.SettlementStatus) {
	if s == nil {
		return
	}
	lagging, lag := s.GetPosition() < s.GetLogHead(), lagText(time.Duration(s.GetLagSeconds()*float64(time.Second)))
	behind := textCell("up to date")
	if lagging {
		behind = textCell(lag + " behind").withDetail("at position " + formatCount(s.GetPosition()) + " of " + formatCount(s.GetLogHead()))
	}
	refused := countCell(s.GetRefused())
	if s.GetLastRefusal() != "" {
		refused = refused.withDetail("last: " + s.GetLastRefusal())
	}
	v.Settlement = []property{
		{"Paid jobs", countCell(s.GetPaid())},
		{"Waiting", countCell(s.GetWaiting()).withDetail("not yet in a transaction")},
		{"In flight", countCell(s.GetSent()).withDetail("transactions")},
		{"Permanently rejected", refused},
		{"Unconfirmed slashes", countCell(s.GetDoubts()).withDetail("slashes waiting for the referee")},
		{"Not payable", countCell(s.GetUnpaid()).withDetail("too few signed results")},
		{"Undecided jobs", countCell(s.GetOpen())},
		{"Log", behind},
	}
	v.Progress = barSegments(map[tone]uint64{
		toneVerified: s.GetPaid(), toneWaiting: s.GetWaiting(), toneDead: s.GetRefused(), toneMismatch: s.GetDoubts(),
	}, toneVerified, toneWaiting, toneMismatch, toneDead)
	switch {
	case s.GetTrouble() != "":
		v.SettlementSummary = richText{textf("Payments are delayed: %s.", s.GetTrouble())}
	case !lagging && s.GetWaiting() == 0 && s.GetSent() == 0:
		v.SettlementSummary = richText{textf("All payable verdicts of this orchestrator have been paid.")}
	case lagging:
		v.SettlementSummary = richText{textf("Verdicts are being settled; settlement is %s behind the log.", lag)}
	default:
		v.SettlementSummary = richText{textf("Verdicts are being settled; the most recent ones are not in a block yet.")}
	}
	if why := s.GetUnanchored(); why != "" {
		v.SettlementSummary = append(v.SettlementSummary, textf(" The log is not anchored: %s.", why))
	}
}

// paramProperties returns the chain parameters with a short explanation of each.
func paramProperties(p *ledgerv1.Params) []property {
	blocks := func(n uint64) cell { return textCell(formatCount(n) + " blocks") }
	basis := textCell("referee").withDetail("a slash requires the referee's confirmation")
	if p.GetSlashOnQuorum() {
		basis = textCell("quorum").withDetail("a margin of two is enough")
	}
	return []property{
		{"Fee", moneyCell(p.GetFee()).withDetail("per transaction, paid to the treasury")},
		{"Treasury", textCell(formatPPM(p.GetTreasuryPpm())).withDetail("of every payment")},
		{"Stake bonus", textCell("up to " + formatPPM(p.GetStakeBonusPpm())).withDetail("half the bonus at a stake of " + formatMoney(p.GetStakeHalf()))},
		{"Penalty for a wrong result", textCell(formatPPM(p.GetSlashWrongPpm())).withDetail("of the stake")},
		{"Penalty for equivocation", textCell(formatPPM(p.GetSlashEquivocationPpm())).withDetail("of the stake, and a permanent ban")},
		{"Correlation penalty", textCell("× " + formatCount(p.GetCorrelationFactor())).withDetail("the share of all stake slashed within " + formatCount(p.GetCorrelationBlocks()) + " blocks, added to the penalty")},
		{"Basis for slashing", basis},
		{"Appeal period", blocks(p.GetAppealBlocks()).withDetail("for which a penalty stays frozen")},
		{"Jail", blocks(p.GetJailBlocks()).withDetail("below a reputation of " + formatPPM(p.GetReputationJailPpm()))},
		{"Unbonding", blocks(p.GetUnbondingBlocks()).withDetail("until withdrawn stake is released")},
		{"Evidence", blocks(p.GetEvidenceBlocks()).withDetail("for which evidence is valid")},
		{"Claim period", blocks(p.GetClaimBlocks()).withDetail("before a refund takes effect")},
		{"Transaction window", blocks(p.GetWindowBlocks()).withDetail("for which a transaction may be valid")},
		{"Validator stake", moneyCell(p.GetMinValidatorStake()).withDetail("minimum")},
	}
}

// moneyCell displays an amount in units, with the micro-units as its tooltip.
func moneyCell(n uint64) cell {
	return cell{Text: formatMoney(n), Title: formatCount(n) + " micro-units", Faint: n == 0}
}

// faintZeroCell displays a count and de-emphasises it if it is zero.
func faintZeroCell(n uint64) cell { return cell{Text: formatCount(n), Faint: n == 0} }

// formatMoney formats micro-units as units, without trailing zeros.
func formatMoney(n uint64) string {
	whole, part := formatCount(n/1_000_000), strconv.FormatUint(1_000_000+n%1_000_000, 10)[1:]
	if part = strings.TrimRight(part, "0"); part == "" {
		return whole
	}
	return whole + "." + part
}

// formatPPM formats parts per million as a percentage.
func formatPPM(ppm uint64) string {
	return strconv.FormatFloat(float64(ppm)/10_000, 'f', -1, 64) + " %"
}

// certifiedProof is a state proof together with the header and certificate of the latest block.
type certifiedProof struct {
	hash        []byte
	header      *ledgerv1.Header
	certificate *ledgerv1.Certificate
	proof       *ledgerv1.TrieProof
	encoded     []byte // encoded header
	currentSet  bool   // whether the current validator set signed the block
	set         *ledgerv1.ValidatorSet
}

// signed reports whether the certificate contains a signature by the given validator.
func (c certifiedProof) signed(key []byte) bool { return signedBy(c.certificate, key) }

func signedBy(c *ledgerv1.Certificate, key []byte) bool {
	for _, s := range c.GetSignatures() {
		if bytes.Equal(s.GetValidator(), key) {
			return true
		}
	}
	return false
}
