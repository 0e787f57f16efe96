package gateway

// Live reports whether a worker is connected to this gateway and, if so, returns its credits and
// the number of its tasks in flight.
func (g *Gateway) Live(key []byte) (credits, held uint32, connected bool) {
	if len(key) != 32 {
		return 0, 0, false
	}
	s := g.workers.session(key)
	if s == nil {
		return 0, 0, false
	}
	s.work.withTable(func(w *workerEntry) {
		credits = s.work.status.credits
		held = uint32(w.table.InFlight())
	})
	return credits, held, true
}
