package dispatch

import "slices"

// A classIndex links the classes of jobs (queues) with the classes of workers (buckets), so that a placement
// never searches all workers or all jobs. It alone creates and removes them. A queue and a bucket list each
// other exactly if the bucket's capacity meets the queue's requirement.
type classIndex struct {
	fleet *fleet // read for a census

	buckets map[capacity]*bucket
	queues  map[requirement]*queue
	order   []*queue // the values of queues, in order of creation

	peers     int     // the number of other members in the cluster
	elsewhere []Class // the workers of those members
}

func newClassIndex(f *fleet) *classIndex {
	return &classIndex{fleet: f, buckets: make(map[capacity]*bucket), queues: make(map[requirement]*queue)}
}

// maxIdleQueues is the total number of queues at which the empty ones are removed. They are kept
// until then because creating a queue visits every worker bucket.
const maxIdleQueues = 256

// queue returns the queue for a requirement, creating it if necessary. That may remove empty queues, and so
// change order.
func (x *classIndex) queue(n requirement) *queue {
	q := x.queues[n]
	if q != nil {
		return q
	}
	if len(x.queues) >= maxIdleQueues {
		x.sweepQueues()
	}
	q = &queue{need: n, flows: make(map[flowKey]*flow), laneOf: make(map[*account]*lane)}
	x.queues[n] = q
	x.order = append(x.order, q)
	x.linkQueue(q)
	x.countElsewhere(q)
	return q
}

// sweepQueues removes the empty queues.
func (x *classIndex) sweepQueues() {
	for n, q := range x.queues {
		if q.jobs > 0 {
			continue
		}
		delete(x.queues, n)
		x.order = slices.DeleteFunc(x.order, func(o *queue) bool { return o == q })
		for _, p := range q.buckets {
			p.queues = slices.DeleteFunc(p.queues, func(o *queue) bool { return o == q })
		}
	}
}

// linkQueue links a new queue to the buckets that can serve it.
func (x *classIndex) linkQueue(q *queue) {
	for _, p := range x.buckets {
		if !p.cap.meets(q.need) {
			continue
		}
		p.queues = append(p.queues, q)
		q.buckets = append(q.buckets, p)
		q.idle += len(p.idle)
	}
	slices.SortFunc(q.buckets, compareCapacity)
}

// bucket returns the bucket for a capacity, creating it if necessary.
func (x *classIndex) bucket(c capacity) *bucket {
	p := x.buckets[c]
	if p == nil {
		p = &bucket{cap: c, groups: make(map[identity]*workerGroup)}
		x.buckets[c] = p
		x.linkBucket(p)
	}
	return p
}

// linkBucket links a new bucket to the queues that it can serve.
func (x *classIndex) linkBucket(p *bucket) {
	for _, q := range x.order {
		if !p.cap.meets(q.need) {
			continue
		}
		p.queues = append(p.queues, q)
		i, _ := slices.BinarySearchFunc(q.buckets, p, compareCapacity)
		q.buckets = slices.Insert(q.buckets, i, p)
	}
}

// removeBucket deletes an empty bucket.
func (x *classIndex) removeBucket(p *bucket) {
	delete(x.buckets, p.cap)
	for _, q := range p.queues {
		q.buckets = slices.DeleteFunc(q.buckets, func(o *bucket) bool { return o == p })
	}
}
