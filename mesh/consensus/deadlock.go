package consensus

import (
	"errors"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/hyperledger-labs/SmartBFT/pkg/consensus"
)

// SmartBFT can deadlock if it aborts a view (by complaining about the leader) just as that view has
// decided. It commits the block and then waits forever for the view to acknowledge the decision.
// From then on it neither votes nor leads. Under a steady stream of blocks this race is common, so
// an instance that does not proceed after delivering a block is replaced.
//
// Its view changer has a similar race. If a view change times out just as the block in flight is
// decided, it waits for that block's view to end, while the view waits to report the decision. The
// validator then takes part in no further view change.

var errDeadlock = errors.New("smartbft is deadlocked after delivering a block")

// step follows an operation of SmartBFT that is brief unless it has deadlocked.
type step struct {
	begun   atomic.Uint64 // number of times that the operation has begun
	current atomic.Uint64 // value of begun while the operation runs; otherwise 0
	checked uint64        // value of current at the previous check; owned by feedLoop
}

func (s *step) begin() { s.current.Store(s.begun.Add(1)) }

func (s *step) end() { s.current.Store(0) }

// checkProgress fails the instance if a step has been running since the previous check.
func (in *instance) checkProgress(s *step) {
	now := s.current.Load()
	if now != 0 && now == s.checked {
		in.fail(errDeadlock)
	}
	s.checked = now
}

// checkAbort checks the view changer, unless a block is being committed. The instance could not stop
// before that has ended, and the engine would fail for good if the disk took too long.
func (in *instance) checkAbort() {
	if in.engine.chain.TryLock() {
		defer in.engine.chain.Unlock()
		in.checkProgress(&in.aborting)
	}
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
