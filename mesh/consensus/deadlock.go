package consensus

import (
	"errors"
	"reflect"
	"time"

	"github.com/hyperledger-labs/SmartBFT/pkg/consensus"
)

// SmartBFT can deadlock if it aborts a view (by complaining about the leader) just as that view has
// decided. It commits the block and then waits forever for the view to acknowledge the decision.
// From then on it neither votes nor leads. Under a steady stream of blocks this race is common, so
// an instance that does not proceed after delivering a block is replaced.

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

// errStuck reports that SmartBFT did not stop in time. Its goroutines leak, but they can neither
// send nor vote.
var errStuck = errors.New("smartbft did not stop in time")

// awaitStop waits until stopped is closed, which follows core.Stop, or returns errStuck.
//
// Stop first waits for SmartBFT's view changer. That sends to the controller without watching for
// a stop, so it never ends if the controller is deadlocked or has exited. The view of a block in
// flight sends to the view changer in the same way. SmartBFT has no API to release these senders,
// so awaitStop receives from the unexported channels.
func awaitStop(core *consensus.Consensus, stopped <-chan struct{}, timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	library := reflect.ValueOf(core)
	controller, viewChanger := field(library, "controller"), field(library, "viewChanger")
	var cases []reflect.SelectCase
	for _, channel := range []reflect.Value{
		reflect.ValueOf(stopped), reflect.ValueOf(timer.C),
		field(controller, "abortViewChan"), field(controller, "viewChange"), field(viewChanger, "inFlightSyncChan"),
	} {
		cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: channel})
	}
	for {
		switch chosen, _, _ := reflect.Select(cases); chosen {
		case 0:
			return nil
		case 1:
			return errStuck
		}
	}
}

// field returns an unexported field of the struct that pointer refers to. It panics if there is no
// such field, so every test that closes an engine notices if an upgrade of SmartBFT renames one.
func field(pointer reflect.Value, name string) reflect.Value {
	f := pointer.Elem().FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}
