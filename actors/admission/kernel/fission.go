package kernel

// With barriers a twin does not compute one invocation after the other, but each part between two barriers for all of them, and a
// loop with barriers goes round once for the whole workgroup. What an invocation has to remember lies in a frame of its own.

// frame lays out what the invocations of an entry point remember, and returns the bytes of one. An array that is used in one part
// alone needs none, nor does a word: each turn of a loop declares them anew.
func (f *function) layOutFrame(base uint32) (bytes uint32) {
	declaredIn := map[*variable]int{}
	part := 0
	var walk func(body []*statement)
	walk = func(body []*statement) {
		for _, s := range body {
			switch {
			case s.op == "barrier":
				part++
			case s.hasBarrier:
				part++
				walk(s.body)
				part++
			default:
				if s.op == "declare" {
					declaredIn[s.v] = part
				}
				s.visitVariables(func(v *variable, _ bool) {
					if at, ok := declaredIn[v]; ok && at != part && !v.inFrame {
						v.inFrame = true
						v.offset = base + bytes
						bytes += max(v.length, 1) * 4
					}
				})
			}
		}
	}
	walk(f.body)
	return bytes
}

// layFrames gives all entry points the same memory for their frames: only one runs at a time.
func (t *twin) layOutFrames(functions []*function) {
	largest := uint32(0)
	for _, f := range functions {
		if f.hasBarrier {
			f.frameSize = f.layOutFrame(t.top)
			largest = max(largest, f.frameSize*f.invocations())
		}
	}
	t.top += largest
}

// mention tells of the variables in a statement, and which of them it changes.
func (s *statement) visitVariables(visit func(v *variable, changes bool)) {
	if s.op == "declare" {
		visit(s.v, true)
	}
	if s.target != nil {
		s.target.visitVariables(visit)
		visit(s.target.v, true)
	}
	if s.value != nil {
		s.value.visitVariables(visit)
	}
	for _, body := range [][]*statement{s.body, s.elseBody} {
		for _, inner := range body {
			inner.visitVariables(visit)
		}
	}
}

func (e *expression) visitVariables(visit func(v *variable, changes bool)) {
	if e.v != nil {
		visit(e.v, false)
	}
	for _, a := range e.args {
		a.visitVariables(visit)
	}
}

// parts cuts a text at its barriers.
func (c *code) parts(body []*statement) {
	begin := 0
	for i, s := range body {
		if s.op != "barrier" && !s.hasBarrier {
			continue
		}
		c.part(body[begin:i])
		begin = i + 1
		if s.hasBarrier {
			c.loop(s)
		}
	}
	c.part(body[begin:])
}

// part computes what is between two barriers for all invocations. Their words come from their frames, and go back there.
func (c *code) part(body []*statement) {
	if len(body) == 0 {
		return
	}
	var words []*variable // in the order of the text
	changed, fresh := map[*variable]bool{}, map[*variable]bool{}
	for _, s := range body {
		if s.op == "declare" {
			fresh[s.v] = true
		}
		s.visitVariables(func(v *variable, changes bool) {
			if _, constraints := changed[v]; v.inFrame && v.length == 0 {
				if !constraints {
					words = append(words, v)
				}
				changed[v] = changed[v] || changes
			}
		})
	}
	c.word(0)
	c.set(index)
	c.forEachInvocation(c.entry, func() {
		if c.entry.frameSize > 0 {
			c.get(index)
			c.word(c.entry.frameSize)
			c.op(opMultiply)
			c.set(c.frame)
		}
		for _, v := range words {
			if !fresh[v] {
				c.get(c.frame)
				c.memory(opLoad, v)
				c.set(c.localIndex(v))
			}
		}
		c.block(body)
		for _, v := range words {
			if changed[v] { // who returned does not come here, and needs nothing any more
				c.get(c.frame)
				c.get(c.localIndex(v))
				c.memory(opStore, v)
			}
		}
	})
}
