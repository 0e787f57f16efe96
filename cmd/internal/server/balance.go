package server

import "slices"

// transfers returns how many workers the member at index self sends to each member in one round of
// rebalancing, given the number of workers at each. All members compute the same plan from the same
// loads, so together they do not overload a receiver.
//
// Two loads count as balanced if they differ by at most one worker or a tenth of the larger load. A
// worker gets no new tasks while it moves, so a member sends at most a twentieth of its workers in
// a round, or four if that is more.
func transfers(loads []int, self int) []int {
	loads = slices.Clone(loads)
	sent, budget := make([]int, len(loads)), make([]int, len(loads))
	for i, n := range loads {
		budget[i] = max(4, n/20)
	}
	for {
		from, to := -1, 0
		for i, n := range loads {
			if budget[i] > 0 && (from < 0 || n > loads[from]) {
				from = i
			}
			if n < loads[to] {
				to = i
			}
		}
		if from < 0 || loads[from]-loads[to] <= max(1, loads[from]/10) {
			return sent
		}
		loads[from]--
		loads[to]++
		budget[from]--
		if from == self {
			sent[to]++
		}
	}
}
