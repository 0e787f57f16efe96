package gateway

import "sync"

const tableShards = 64

// sessionTable maps worker keys to sessions. A worker has at most one session.
type sessionTable struct {
	shards [tableShards]struct {
		mu sync.Mutex
		m  map[[32]byte]*session // guarded by mu
	}
}

func (t *sessionTable) shard(key [32]byte) int { return int(key[0]) % tableShards }

func (t *sessionTable) get(key []byte) *session {
	k := [32]byte(key)
	sh := &t.shards[t.shard(k)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.m[k]
}

// swap makes s its worker's session and returns the previous one, or nil.
func (t *sessionTable) swap(s *session) *session {
	sh := &t.shards[t.shard(s.key)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.m == nil {
		sh.m = make(map[[32]byte]*session)
	}
	old := sh.m[s.key]
	sh.m[s.key] = s
	return old
}

// remove removes s and reports true, unless s is not its worker's current session. After removing
// s, it calls gone before another session can be added. gone MUST NOT block.
func (t *sessionTable) remove(s *session, gone func()) bool {
	sh := &t.shards[t.shard(s.key)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.m[s.key] != s {
		return false
	}
	delete(sh.m, s.key)
	gone()
	return true
}

// ifAbsent calls f if the worker has no session. No session can be added while f runs, so f MUST
// NOT block.
func (t *sessionTable) ifAbsent(key [32]byte, f func()) {
	sh := &t.shards[t.shard(key)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.m[key] == nil {
		f()
	}
}

// eachInShard calls f for each session of one shard, without holding the shard's lock.
func (t *sessionTable) eachInShard(shard int, scratch []*session, f func(*session)) []*session {
	sh := &t.shards[shard]
	scratch = scratch[:0]
	sh.mu.Lock()
	for _, s := range sh.m {
		scratch = append(scratch, s)
	}
	sh.mu.Unlock()
	for i, s := range scratch {
		f(s)
		scratch[i] = nil
	}
	return scratch
}

func (t *sessionTable) each(f func(*session)) {
	var scratch []*session
	for i := range tableShards {
		scratch = t.eachInShard(i, scratch, f)
	}
}

func (t *sessionTable) len() int {
	n := 0
	for i := range t.shards {
		t.shards[i].mu.Lock()
		n += len(t.shards[i].m)
		t.shards[i].mu.Unlock()
	}
	return n
}

// taskCount returns the number of tasks, over all sessions, that are in flight or being recorded.
func (t *sessionTable) taskCount() int {
	n := 0
	t.each(func(s *session) { n += s.work.taskCount() })
	return n
}
