package main

import "container/heap"

// A clock runs actions in virtual time. Those with the same time run in the order in which they were scheduled.
type clock struct {
	nowUs    int64
	queue    eventQueue
	sequence uint64
}

func (c *clock) schedule(us int64, do func()) {
	c.sequence++
	heap.Push(&c.queue, event{atUs: c.nowUs + us, n: c.sequence, do: do})
}

// every runs an action now, and then at an interval.
func (c *clock) every(us int64, do func()) {
	do()
	c.schedule(us, func() { c.every(us, do) })
}

// next advances the time to the next action, and returns it.
func (c *clock) next() func() {
	e := heap.Pop(&c.queue).(event)
	c.nowUs = e.atUs
	return e.do
}

type event struct {
	atUs int64
	n    uint64
	do   func()
}

type eventQueue []event

func (a eventQueue) Len() int { return len(a) }
func (a eventQueue) Less(i, j int) bool {
	return a[i].atUs < a[j].atUs || a[i].atUs == a[j].atUs && a[i].n < a[j].n
}
func (a eventQueue) Swap(i, j int) { a[i], a[j] = a[j], a[i] }
func (a *eventQueue) Push(x any)   { *a = append(*a, x.(event)) }
func (a *eventQueue) Pop() any {
	last := len(*a) - 1
	x := (*a)[last]
	(*a)[last] = event{}
	*a = (*a)[:last]
	return x
}
