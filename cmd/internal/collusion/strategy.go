// Package collusion defines the attacks on a pipeline with which shardy-sim and shardy-bench test
// the orchestrator. It decides what colluding workers do, and leaves time and transport to its user.
package collusion

import (
	"fmt"
	"strings"
)

// An Occasion says in which jobs the colluders lie.
type Occasion uint8

// These are the occasions.
const (
	Never    Occasion = iota // They cannot be caught, so they show the most jobs that colluders can hold.
	Together                 // They hold all replicas of the job.
	Always
)

// A KeyChange says when a colluder replaces its key and its network.
type KeyChange uint8

// These are the key changes.
const (
	SameKey KeyChange = iota
	AfterCatch
	AfterLie
)

// An Aim relates the number of lies to the bound that the run is expected to state.
type Aim uint8

// These are the aims.
const (
	Unlimited  Aim = iota
	BelowBound     // the most lies with which the statement is true
	AboveBound     // the fewest lies that make it false, which are the hardest to find
)

// A Strategy is an attack. The zero value is honest.
type Strategy struct {
	Name      string
	Lies      Occasion
	Sleep     float64 // the fraction of the run for which the colluders are honest
	Keys      KeyChange
	Aim       Aim
	HandsBack bool // they give up the tasks for which no accomplice gets the other replica
	Failure   bool // their lie is that the module traps
}

// Strategies lists all attacks. It must not be modified.
var Strategies = []Strategy{
	{Name: "silent"},
	{Name: "silent hand back", HandsBack: true},
	{Name: "always", Lies: Always},
	{Name: "together", Lies: Together},
	{Name: "sleepers", Lies: Together, Sleep: 0.8},
	{Name: "new keys", Lies: Together, Keys: AfterCatch},
	{Name: "one lie", Lies: Together, Keys: AfterLie},
	{Name: "below bound", Lies: Together, Aim: BelowBound},
	{Name: "above bound", Lies: Together, Aim: AboveBound},
	{Name: "hand back", Lies: Together, HandsBack: true},
	{Name: "false failure", Lies: Together, Failure: true},
}

// Names returns the names of all strategies, separated by commas.
func Names() string {
	var names []string
	for _, s := range Strategies {
		names = append(names, s.Name)
	}
	return strings.Join(names, ", ")
}

// Find returns the strategy with a name.
func Find(name string) (Strategy, error) {
	for _, s := range Strategies {
		if s.Name == name {
			return s, nil
		}
	}
	return Strategy{}, fmt.Errorf("%q is not one of: %s", name, Names())
}
