package dispatch

// A shortlister selects the candidates for a slot that is not placed by lottery. The placement's seed then
// picks one of them.
type shortlister struct {
	length    int // see Config.Candidates
	dataCache *dataCache
}

// shortlist returns the candidates for a slot: the next eligible idle workers in round-robin order.
// It includes workers that lost a slot of the job only if no other worker, busy or not, is
// eligible.
func (s *shortlister) shortlist(j *job, q *queue, b *exclusions, from groupList) (list [maxCandidates]*worker, n int) {
	r := q.groups(from)
	list, n = s.shortlistWithData(j, q, b, r)
	if n > 0 {
		return list, n
	}
	return s.collectCandidates(q, b, r, b.appliesSoft(q))
}

// collectCandidates takes one eligible worker from each of the queue's worker groups that has an
// idle member, continuing from where the last call stopped, until it has Config.Candidates workers.
// It skips a group only if all of its idle members are excluded. If soft is true, workers that lost
// a slot of the job count as excluded.
func (s *shortlister) collectCandidates(
	q *queue, b *exclusions, r groupIterator, soft bool,
) (list [maxCandidates]*worker, n int) {
	for range r.len {
		c := r.next()
		q.cursor++
		if b.excludesGroup(c.group) {
			continue
		}
		w := c.nextCandidate(b, soft)
		if w == nil {
			continue
		}
		list[n] = w
		n++
		if n == s.length {
			break
		}
	}
	return list, n
}

// A groupList selects some of the idle groups of a bucket.
type groupList func(*bucket) []*workerGroup

func withCredit(p *bucket) []*workerGroup { return p.idle }
func withTurn(p *bucket) []*workerGroup   { return p.turns }

// A groupIterator cycles through idle worker groups of a queue's buckets.
type groupIterator struct {
	buckets []*bucket
	from    groupList
	len     int // the number of groups in one cycle
	at, i   int
}

// groups returns an iterator that starts at the queue's cursor.
func (q *queue) groups(from groupList) groupIterator {
	r := groupIterator{buckets: q.buckets, from: from}
	for _, p := range q.buckets {
		r.len += len(from(p))
	}
	r.i = int(q.cursor % uint64(max(r.len, 1)))
	return r
}

// next must not be called if r.len is 0.
func (r *groupIterator) next() *workerGroup {
	for {
		groups := r.from(r.buckets[r.at])
		if r.i < len(groups) {
			r.i++
			return groups[r.i-1]
		}
		r.i -= len(groups)
		r.at = (r.at + 1) % len(r.buckets)
	}
}

// nextCandidate returns the next idle member in round-robin order that is not excluded, or nil if
// there is none.
func (c *workerGroup) nextCandidate(b *exclusions, soft bool) *worker {
	for range c.idle {
		w := c.idle[c.cursor%uint64(len(c.idle))]
		c.cursor++
		if !b.excludes(w, soft) {
			return w
		}
	}
	return nil
}
