package link

// findExits marks the functions out of which proc_exit may have to return: all that may reach it by calls.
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
		return // its functions say themselves when to return
	}
	callers := make([][]uint32, l.functionCount())
	indirect := map[signature][]uint32{} // functions that call by a type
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

// mayExit tells whether the program may have ended when a call returns.
func (l *linker) mayExit(i instruction) bool {
	if i.op == call {
		return l.exits[i.arg]
	}
	return l.indirectExits[l.types[i.arg]]
}

// exitsHere tells whether the function must look, after a call, whether the program has ended. In Go, callers look at
// what a function returns, and only the loop at the bottom throws that away.
func (l *linker) needsExitCheck(i instruction, r *reader) bool {
	if l.compiler == "go" && (i.op != call || !l.exits[i.arg]) {
		return i.op == callIndirect && !r.done() && r.b[r.at] == drop
	}
	return l.mayExit(i)
}
