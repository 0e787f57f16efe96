package link

// findExits marks every function that can reach proc_exit through calls. These functions must
// return early once the program has exited.
func (l *linker) findExits() {
	n := len(l.imports)
	l.exits = make([]bool, l.functionCount())
	var work []uint32
	for i, im := range l.imports {
		if im.name == "proc_exit" {
			l.exits[i] = true
			work = append(work, uint32(i))
		}
	}
	l.indirectExits = map[signature]bool{}
	if l.compiler == "go" {
		return // Go functions already unwind when a callee returns 1
	}
	callers := make([][]uint32, l.functionCount())
	indirect := map[signature][]uint32{} // functions that make an indirect call with each signature
	for f := range l.functions {
		l.instructions(l.functions[f], func(i instruction, _ *reader) {
			switch i.op {
			case call:
				callers[i.arg] = append(callers[i.arg], uint32(n+f))
			case callIndirect:
				indirect[l.types[i.arg]] = append(indirect[l.types[i.arg]], uint32(n+f))
			}
		})
	}
	reach := func(list []uint32) {
		for _, c := range list {
			if !l.exits[c] {
				l.exits[c] = true
				work = append(work, c)
			}
		}
	}
	for len(work) > 0 {
		f := work[len(work)-1]
		work = work[:len(work)-1]
		reach(callers[f])
		s := l.signatureOf(f)
		if _, ok := l.tableIndex[f]; ok && !l.indirectExits[s] {
			l.indirectExits[s] = true
			reach(indirect[s])
		}
	}
}

// mayExit reports whether the program may have exited by the time a call returns.
func (l *linker) mayExit(i instruction) bool {
	if i.op == call {
		return l.exits[i.arg]
	}
	return l.indirectExits[l.types[i.arg]]
}

// needsExitCheck reports whether a call must be followed by a check for program exit. In Go,
// callers already test the callee's unwind result, so a check is needed only after proc_exit itself
// and in the runtime's outer loop, which drops that result.
func (l *linker) needsExitCheck(i instruction, r *reader) bool {
	if l.compiler == "go" && (i.op != call || !l.exits[i.arg]) {
		return i.op == callIndirect && !r.done() && r.b[r.at] == drop
	}
	return l.mayExit(i)
}
