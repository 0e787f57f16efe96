package consensus

import "errors"

// SmartBFT can deadlock if it aborts a view (by complaining about the leader) just as that view has
// decided. It commits the block and then waits forever for the view to acknowledge the decision.
// From then on it neither votes nor leads, and after two more view changes it can no longer be
// stopped. Under a steady stream of blocks this race is common, so an instance that does not
// proceed after delivering a block is replaced.

var errDeadlock = errors.New("smartbft is deadlocked after delivering a block")

// setDeciding records that SmartBFT has delivered a decided block (true) or has proceeded past it
// (false).
func (in *instance) setDeciding(delivered bool) {
	if delivered {
		in.deciding.Store(in.decisions.Add(1))
	} else {
		in.deciding.Store(0)
	}
}

// checkProgress fails the instance if SmartBFT is still stuck after the same delivered block as at
// the previous call. last is the result of that call.
func (in *instance) checkProgress(last uint64) (now uint64) {
	now = in.deciding.Load()
	if now != 0 && now == last {
		in.fail(errDeadlock)
	}
	return now
}
