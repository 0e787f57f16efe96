package holdings

import "slices"

// A use names a blob. Its other fields matter only if the index does not know the blob yet.
type use struct {
	sum  string
	size uint64
	at   firstUse
}

// changeBlob changes the row of a blob, which it creates if necessary, and returns the result.
func (s state) changeBlob(u use, change func(*blob)) blob {
	b := blob{size: u.size, firstUse: u.at}
	s.load(blobRows+u.sum, &b)
	old := b
	change(&b)
	b.unheld = b.unheld && u.sum != emptySum
	if old.unheld {
		s.Delete(unheldRows + old.unheldKey(u.sum))
	}
	if b.unheld {
		s.mark(unheldRows+b.unheldKey(u.sum), true)
	}
	s.store(blobRows+u.sum, &b)
	return b
}

func (b *blob) ref() {
	b.refs++
	b.unheld = false
}

func (b *blob) unref() {
	b.refs--
	b.noteUnheld()
}

func (b *blob) noteUnheld() { b.unheld = b.refs == 0 }

// hold adds a reference by the work of a tenant.
func (s state) hold(tenant string, u use) {
	if tenant == "" {
		s.changeBlob(u, (*blob).ref)
		return
	}
	b := s.changeBlob(u, func(b *blob) {
		b.ref()
		b.work++
	})
	var h holding
	if b.refs > 1 { // Most blobs are new, and looking for a missing row reads the disk.
		h = s.holding(tenant, u.sum)
	}
	s.replaceHolding(tenant, u.sum, b, h, holding{work: h.work + 1, claims: h.claims})
}

// release removes a reference that hold has added, as a part of the running deletion.
func (s state) release(tenant, sum string) { s.noteDeleted(tenant, sum, s.unhold(tenant, sum)) }

// noteDeleted is noteReleased for a release by a deletion. The end of a dropped one is not in the log, so its rows are
// removed at once.
func (s state) noteDeleted(tenant, sum string, b blob) {
	if !s.progress().inDropped {
		s.noteReleased(tenant, sum, b)
		return
	}
	s.Delete(releasedRows + sum + tenant)
	s.Delete(b.lingeringKey(tenant, sum))
}

// unhold removes a reference that hold has added, and returns the blob.
func (s state) unhold(tenant, sum string) blob {
	if tenant == "" {
		return s.changeBlob(use{sum: sum}, (*blob).unref)
	}
	b := s.changeBlob(use{sum: sum}, func(b *blob) {
		b.unref()
		b.work--
	})
	h := s.holding(tenant, sum)
	s.replaceHolding(tenant, sum, b, h, holding{work: h.work - 1, claims: h.claims})
	return b
}

// noteReleased keeps the blob's size, because the totals of a deletion need it after the blob is erased. It also lists
// the blobs that the deletion must look at again, so that it need not scan all that it has released.
func (s state) noteReleased(tenant, sum string, b blob) {
	s.store(releasedRows+sum+tenant, &amount{bytes: b.size})
	key := b.lingeringKey(tenant, sum)
	if lingers := tenant != "" && (b.refs > 0 || len(b.sources) > 0); lingers != s.has(key) {
		s.mark(key, lingers)
	}
}

// replaceHolding changes a tenant's references to a blob, and its stored bytes and unused claims with them.
func (s state) replaceHolding(tenant, sum string, b blob, old, next holding) {
	if next.exists() {
		s.store(holdingKey(tenant, sum), &next)
	} else {
		s.Delete(holdingKey(tenant, sum))
	}
	switch {
	case tenant == everyone || tenant == "" || old.exists() == next.exists():
	case next.exists():
		s.store(tenantRows+tenant, &amount{bytes: s.storedBytes(tenant) + b.size})
	default:
		s.store(tenantRows+tenant, &amount{bytes: s.storedBytes(tenant) - b.size})
	}
	if (old.work == 0) != (next.work == 0) {
		s.reviewClaims(sum, next.claims...)
		for _, source := range b.sources {
			s.reviewClaims(source, s.holding(tenant, source).claims...)
		}
	}
}

func (s state) addClaim(u use, c claim) {
	b := s.changeBlob(u, (*blob).ref)
	for _, tenant := range tenantsOf(c.owner) {
		h := s.holding(tenant, u.sum)
		s.replaceHolding(tenant, u.sum, b, h, holding{work: h.work, claims: append(h.claims, c)})
	}
	s.reviewClaims(u.sum, c)
}

func (s state) removeClaim(sum string, c claim) {
	b := s.changeBlob(use{sum: sum}, (*blob).unref)
	for _, tenant := range tenantsOf(c.owner) {
		s.noteDeleted(tenant, sum, b)
		h := s.holding(tenant, sum)
		others := slices.DeleteFunc(slices.Clone(h.claims), func(other claim) bool { return other == c })
		s.replaceHolding(tenant, sum, b, h, holding{work: h.work, claims: others})
	}
	s.markUnused(sum, c, false)
}

// reviewClaims brings the unusedRows of some claims on a blob up to date.
func (s state) reviewClaims(sum string, claims ...claim) {
	inUse := func(tenant, sum string) bool { return s.holding(tenant, sum).work > 0 }
	for _, c := range claims {
		s.markUnused(sum, c, !c.used(sum, s.blob(sum).module, inUse))
	}
}

func (s state) markUnused(sum string, c claim, unused bool) {
	for _, tenant := range tenantsOf(c.owner) {
		s.mark(timeKey(unusedRows, tenant, c.atUs, sum+c.owner), unused)
	}
}

// used reports whether one of a claim's tenants uses its blob, or the module whose source that is.
func (c claim) used(sum, module string, inUse func(tenant, sum string) bool) bool {
	return slices.ContainsFunc(tenantsOf(c.owner), func(tenant string) bool {
		return inUse(tenant, sum) || module != "" && inUse(tenant, module)
	})
}
