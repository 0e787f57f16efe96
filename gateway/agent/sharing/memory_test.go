package sharing

import "testing"

func TestLargeTasksShareTheBudget(t *testing.T) {
	s := &Scheduler{Cores: 8, Budget: Budget{TotalMiB: 8500, SmallMiB: TaskMiB(512 * mebibyte)}}
	o := s.Join(1)
	add := func(o *Operator, memoryMiB uint64) *Call {
		c := &Call{MiB: TaskMiB(memoryMiB * mebibyte)}
		s.Add(o, c)
		s.Plan()
		return c
	}
	first, second, third := add(o, 2048), add(o, 2048), add(o, 2048)
	if !first.Runs || !second.Runs || third.Started || o.Limit != 2 || !o.Delayed {
		t.Fatalf("the calls are %+v, %+v and %+v, with the limit %d", first, second, third, o.Limit)
	}
	small := add(o, 64)
	other := s.Join(1)
	guest := add(other, 512)
	if small.Started || !guest.Runs {
		t.Fatalf("with a full budget, the operator's small call is %+v, and another's is %+v", small, guest)
	}
	s.Remove(other, guest)
	s.Leave(other)
	s.Remove(o, first)
	s.Plan()
	if !third.Runs {
		t.Fatal("the freed memory is not used")
	}
	for _, c := range []*Call{second, third, small} {
		s.Remove(o, c)
	}
	for range s.Cores { // Together they exceed the budget, which has never limited small tasks.
		if c := add(o, 512); !c.Runs || o.Limit != Unlimited {
			t.Fatalf("a small call is %+v, with the limit %d", c, o.Limit)
		}
	}
}
