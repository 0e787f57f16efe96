package pebblelog

import "time"

// commit is the committer goroutine. It ends when the log is closed, and everything is written and indexed.
func (l *Log) commit() {
	defer close(l.committer)
	for g := l.next(new(group)); g != nil; g = l.next(g) {
		if !l.finish(g) {
			g = new(group) // blobs that never reached the disk still lie in the other
		}
	}
	<-l.desk.old.indexed
	l.index(l.desk.young, l.writer.tip) // so that the next start replays nothing
	if err := l.writer.close(); err != nil {
		l.disk.fail(err)
	}
}

// finish syncs a group, makes it visible and answers it, in this order. It reports whether the group is durable.
func (l *Log) finish(g *group) bool {
	if (g.bytes() > 0 || g.roll) && !l.disk.frozen() {
		began := time.Now()
		err := l.upgrade()
		if err == nil {
			err = l.writer.write(g, began.UnixMicro())
		}
		now := time.Now()
		l.disk.slow.commit(now.Sub(began), now)
		if err != nil {
			l.disk.fail(err)
		}
	}
	d := &l.desk
	d.mu.Lock()
	var failure error
	if l.disk.frozen() {
		failure = l.unavailable()
	} else {
		l.publish(g)
	}
	told := g.told
	g.told = nil
	d.mu.Unlock()
	if g.ends != nil {
		go l.index(g.ends, l.writer.tip)
	}
	if g.events > 0 {
		l.news.tell()
	}
	for _, synced := range told {
		synced(failure)
	}
	d.mu.Lock()
	d.flight = nil
	d.mu.Unlock()
	if g.outcome != nil {
		g.outcome.err = failure
		close(g.outcome.done)
	}
	if failure != nil {
		return false
	}
	clear(told)
	g.told = told
	g.reset()
	return true
}

// publish shows a durable group to the readers. The desk must be locked.
func (l *Log) publish(g *group) {
	for _, b := range g.blobs {
		b.address, b.in = g.at.plus(int(b.offset)), nil
	}
	l.blocks.add(g.blocks...)
	l.desk.tip = l.writer.tip
	l.durable.Store(l.writer.tip.last)
}

// abandon answers those who do not wait themselves once the disk has failed: the committer may be stuck in a write.
func (l *Log) abandon() {
	select {
	case <-l.disk.failed:
	case <-l.committer:
		return
	}
	d := &l.desk
	d.mu.Lock() // whoever comes later is refused
	var told []func(error)
	for _, g := range []*group{d.flight, d.open} {
		if g != nil {
			told, g.told = append(told, g.told...), nil
		}
	}
	d.mu.Unlock()
	for _, synced := range told {
		synced(l.unavailable())
	}
}
