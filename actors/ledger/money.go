package ledger

import (
	"math"
	"math/bits"
)

// move transfers amount from one counter to another. It returns false and changes nothing if from
// is too small or to would overflow.
func move(from, to *uint64, amount uint64) bool {
	if *from < amount || *to > math.MaxUint64-amount && from != to {
		return false
	}
	*from -= amount
	*to += amount
	return true
}

// scale returns floor(a*b/c). It returns false if the result overflows or c is 0.
func scale(a, b, c uint64) (uint64, bool) {
	hi, lo := bits.Mul64(a, b)
	if hi >= c {
		return 0, false
	}
	q, _ := bits.Div64(hi, lo, c)
	return q, true
}

// applyPPM returns floor(amount*ppm/1e6). It caps ppm at one million, so the result cannot
// overflow.
func applyPPM(amount, ppm uint64) uint64 {
	q, _ := scale(amount, min(ppm, million), million)
	return q
}

// addSaturating adds by to *n, stopping at the maximum value. It is for counters, not for spendable
// money.
func addSaturating(n *uint64, by uint64) {
	sum, carry := bits.Add64(*n, by, 0)
	if carry != 0 {
		sum = math.MaxUint64
	}
	*n = sum
}

// heightAfter returns height+blocks. Heights and periods are bounded, so the sum cannot overflow.
func heightAfter(height, blocks uint64) uint64 { return height + blocks }

// nextReputation updates a reputation, an exponential moving average, with one result. It moves
// 1/32 of the way, rounded down, towards one million for a correct result and towards zero for a
// wrong one.
func nextReputation(ppm uint64, right bool) uint64 {
	if right {
		return ppm + (million-min(ppm, million))/32
	}
	return ppm - ppm/32
}

// raiseReputation returns a reputation after some correct results. It stops changing after at most 350.
func raiseReputation(ppm, results uint64) uint64 {
	for ; results > 0; results-- {
		next := nextReputation(ppm, true)
		if next == ppm {
			break
		}
		ppm = next
	}
	return ppm
}

// reward returns the payment for one replica: floor(price * (1 + bonus*stake/(stake+half))), where
// the factor is rounded down to parts per million. stake and half are each at most MaxSupply, so
// their sum cannot overflow.
func reward(price, stake, bonusPpm, half uint64) (uint64, bool) {
	var bonus uint64
	if stake > 0 && bonusPpm > 0 {
		bonus, _ = scale(bonusPpm, stake, stake+half)
	}
	return scale(price, million+bonus, million)
}

// penalty returns the amount to slash from a stake. The rate is basicPpm plus factor times
// inWindow/all, the fraction of all stake that was slashed recently. This is Ethereum's correlation
// penalty: an isolated fault is probably an accident, while many at once suggest collusion.
func penalty(stake, basicPpm, factor, inWindow, all uint64) uint64 {
	ppm := uint64(million)
	if all == 0 || inWindow == 0 {
		ppm = basicPpm
	} else if related, ok := scale(inWindow, factor*million, all); ok && related < million {
		ppm = basicPpm + related
	}
	return applyPPM(stake, ppm)
}
