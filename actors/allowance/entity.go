package allowance

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors are the refusals of the allowance entity.
var (
	ErrWrongKey = errors.New("the revealed key does not match the commitment of the previous draws")
	ErrInvalid  = errors.New("allowance is malformed")
)

// MaxAccounts is the maximum number of account sets per node, not counting those that are full.
const MaxAccounts = 4096

const maxTenant = 64

// State is the state of the allowance entity of one node (an orchestrator process). It holds the
// hash of the secret [Key] from which the node makes its random draws, and the account balances as
// last recorded. Openings is the number of keys that the node has used, including the current one.
type State struct {
	Openings   uint32
	Commitment []byte // SHA-256 of the key in use
	Accounts   []*eventv1.Allowance
}

// BalancesSuffix turns the ID of a node's entity into that of the entity which has its balances. The keys must stay for
// audits, but old balances can be dropped. Earlier releases have recorded both in the node's own entity.
const BalancesSuffix = ".balances"

// EntityType defines the allowance entity. There are two for each node; see [BalancesSuffix].
var EntityType = actors.EntityType[State]{
	Name:        actors.AllowanceType,
	Declaration: declaration,
	Zero:        func(string) State { return State{} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Decide handles a command under rules version 1. OpenDraws switches to a new secret key by
// recording its hash, and reveals the previous key. It writes nothing if that hash is already in
// use. If the previous key was lost, the command may omit it; the draws made with that key then
// cannot be audited. NoteAllowance records account balances.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_OpenDraws:
		return s.openDraws(k.OpenDraws)
	case *eventv1.Command_NoteAllowance:
		return s.recordAccounts(k.NoteAllowance.Accounts)
	}
	return actors.Decision{}, fmt.Errorf("allowance: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
}

func (s State) openDraws(c *eventv1.OpenDraws) (actors.Decision, error) {
	if len(c.Commitment) != sha256.Size {
		return actors.Decision{}, fmt.Errorf("%w: commitment of %d bytes", ErrInvalid, len(c.Commitment))
	}
	if string(c.Commitment) == string(s.Commitment) {
		return actors.Decision{}, nil
	}
	if sum := sha256.Sum256(c.LastKey); len(c.LastKey) > 0 && string(sum[:]) != string(s.Commitment) {
		return actors.Decision{}, ErrWrongKey
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.DrawsOpened{Commitment: c.Commitment, LastKey: c.LastKey}}}, nil
}

func (s State) recordAccounts(accounts []*eventv1.Allowance) (actors.Decision, error) {
	for _, a := range accounts {
		if n := len(a.GetBalances()); a.GetFull() == (n > 0) || n != 0 && n != len(balances{}) {
			return actors.Decision{}, fmt.Errorf("%w: %d balances", ErrInvalid, n)
		}
		if len(a.GetTenant()) > maxTenant || !utf8.ValidString(a.GetTenant()) || a.GetMaxWrongPerMillion() == 0 {
			return actors.Decision{}, fmt.Errorf("%w: want a tenant of at most %d bytes of UTF-8 and a nonzero max_wrong_per_million", ErrInvalid, maxTenant)
		}
	}
	if len(accounts) == 0 {
		return actors.Decision{}, nil
	}
	if len(s.withAccounts(accounts).Accounts) > MaxAccounts {
		return actors.Decision{}, fmt.Errorf("%w: more than %d accounts", ErrInvalid, MaxAccounts)
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.AllowanceNoted{Accounts: accounts}}}, nil
}

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	switch f := fact.(type) {
	case *eventv1.DrawsOpened:
		s.Openings++
		s.Commitment = f.Commitment
	case *eventv1.AllowanceNoted:
		s = s.withAccounts(f.Accounts)
	default:
		return s, fmt.Errorf("allowance: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}

// withAccounts returns the state with the changed accounts merged in. Accounts that are full are
// removed.
func (s State) withAccounts(changed []*eventv1.Allowance) State {
	accounts := slices.Clone(s.Accounts)
	for _, a := range changed {
		at, found := slices.BinarySearchFunc(accounts, a, compareByName)
		switch {
		case found && a.GetFull():
			accounts = slices.Delete(accounts, at, at+1)
		case found:
			accounts[at] = a
		case !a.GetFull():
			accounts = slices.Insert(accounts, at, a)
		}
	}
	s.Accounts = accounts
	return s
}

func compareByName(a, b *eventv1.Allowance) int {
	if c := strings.Compare(a.GetTenant(), b.GetTenant()); c != 0 {
		return c
	}
	return cmp.Compare(a.GetMaxWrongPerMillion(), b.GetMaxWrongPerMillion())
}
