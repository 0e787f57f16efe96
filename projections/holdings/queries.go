package holdings

import (
	"context"
	"iter"
	"math"
	"slices"
)

// StoredBytes returns the total size of the distinct content that a tenant holds.
func (x *Index) StoredBytes(ctx context.Context, tenant string) (bytes uint64, err error) {
	err = x.read(ctx, func(s state) { bytes = s.storedBytes(tenant) })
	return bytes, err
}

// AllStoredBytes returns the stored bytes of each tenant that has any.
func (x *Index) AllStoredBytes(ctx context.Context) (map[string]uint64, error) {
	stored := map[string]uint64{}
	err := x.read(ctx, func(s state) {
		clear(stored)
		for tenant := range s.Scan(tenantRows) {
			if bytes := s.storedBytes(tenant); bytes > 0 {
				stored[tenant] = bytes
			}
		}
	})
	return stored, err
}

// Holds reports for each blob whether it counts towards the tenant's stored bytes.
func (x *Index) Holds(ctx context.Context, tenant string, sums [][32]byte) (held []bool, err error) {
	err = x.read(ctx, func(s state) {
		held = make([]bool, len(sums))
		for i, sum := range sums {
			held[i] = tenant != everyone && s.holding(tenant, string(sum[:])).exists()
		}
	})
	return held, err
}

// Knows reports whether a tenant has ever had work or uploads. A rebuilt index does not know the dropped ones.
func (x *Index) Knows(ctx context.Context, tenant string) (known bool, err error) {
	err = x.read(ctx, func(s state) { _, known = s.Get(tenantRows + tenant) })
	return known, err
}

// User returns one of the tenants whose undeleted work holds a blob, or "".
func (x *Index) User(ctx context.Context, sum [32]byte, tenants []string) (user string, err error) {
	err = x.read(ctx, func(s state) {
		user = ""
		for _, tenant := range tenants {
			if s.holding(tenant, string(sum[:])).work > 0 {
				user = tenant
			}
		}
	})
	return user, err
}

// OwnedBy returns a function that reports whether one of the owners has a claim on a blob, or undeleted work that
// holds it. Its answers reflect everything that was in the log when OwnedBy was called, and need no further read.
func (x *Index) OwnedBy(ctx context.Context, owners ...string) (func(sum [32]byte) (bool, error), error) {
	head, err := x.log.Head(ctx)
	if err != nil {
		return nil, err
	}
	owned := func(sum [32]byte) (owns bool, err error) {
		err = x.readAt(ctx, head, func(s state) {
			owns = slices.ContainsFunc(owners, func(owner string) bool {
				_, claimed := s.claim(owner, string(sum[:]))
				return claimed || s.holding(owner, string(sum[:])).work > 0
			})
		})
		return owns, err
	}
	return owned, x.readAt(ctx, head, func(state) {})
}

// Spared returns the indexes of those of the announced blobs that are in use again, and the total
// size of the others.
func (x *Index) Spared(ctx context.Context, announced [][32]byte) (spared []uint32, erasedBytes uint64, err error) {
	err = x.view(ctx, func(s state) {
		spared = nil
		erasedBytes = 0
		for i, sum := range announced {
			var b blob
			known := s.load(blobRows+string(sum[:]), &b) // A retry announces blobs that the index has forgotten.
			if b.unheld || !known {
				erasedBytes += b.size
			} else {
				spared = append(spared, uint32(i))
			}
		}
	})
	return spared, erasedBytes, err
}

// ErasesManifest reports whether one of the announced blobs is a manifest that is not spared.
func (x *Index) ErasesManifest(ctx context.Context, announced [][32]byte) (erases bool, err error) {
	err = x.view(ctx, func(s state) {
		erases = false
		listed := map[[32]byte]bool{}
		for _, sum := range announced {
			listed[sum] = true
		}
		for key := range s.ScanFrom(unheldRows, manifestRank) {
			if listed[array(s.unheldSum(key))] {
				erases = true
				return
			}
		}
	})
	return erases, err
}

// Oldest returns, for each tenant, the earliest time at which its work ended or an upload that it
// does not use was made, in microseconds since the Unix epoch.
func (x *Index) Oldest(ctx context.Context) (map[string]int64, error) {
	oldest := map[string]int64{}
	err := x.view(ctx, func(s state) {
		clear(oldest)
		for tenant := range s.Scan(tenantRows) {
			if atUs := min(s.earliest(endedRows, tenant), s.earliest(unusedRows, tenant)); atUs != never {
				oldest[tenant] = atUs
			}
		}
	})
	return oldest, err
}

// Unneeded counts, up to a limit, the states and the jobs that a cleanup at the given time would remove.
func (x *Index) Unneeded(ctx context.Context, atUs int64, limit int) (n int, err error) {
	err = x.read(ctx, func(s state) {
		n = countUpTo(s.Scan(unneededRows), limit)
		n += countUpTo(s.Scan(obsoleteRows), limit-n)
		n += countUpTo(s.before(expiryRows, "", atUs), limit-n)
	})
	return n, err
}

func countUpTo[K, V any](rows iter.Seq2[K, V], limit int) (n int) {
	for range rows {
		if n == limit {
			break
		}
		n++
	}
	return n
}

const never = math.MaxInt64

// earliest returns the time of the first of a tenant's endedRows or unusedRows, or never.
func (s state) earliest(prefix, tenant string) int64 {
	for atUs := range s.before(prefix, tenant, never) {
		return atUs
	}
	return never
}

// AwaitErasure reports for each blob whether a deletion has yet to erase it, or to remove the claims and copies that
// deleted work has left on it. The events that name such a blob must stay in the log, because a rebuilt index would not
// know that otherwise.
func (x *Index) AwaitErasure(ctx context.Context, sums [][32]byte) (awaiting []bool, err error) {
	err = x.view(ctx, func(s state) {
		awaiting = make([]bool, len(sums))
		released := []string{releasedRows}
		for stream := range s.Scan(postponedRows) {
			released = append(released, parkedRows+stream+releasedRows)
		}
		for i := range sums {
			sum := string(sums[i][:])
			b := s.blob(sum)
			awaiting[i] = b.unheld || b.refs > 0 && sum != emptySum && slices.ContainsFunc(released, func(rows string) bool {
				return s.awaitsRelease(rows, sum, b)
			})
		}
	})
	return awaiting, err
}

// awaitsRelease reports whether one of the given releasedRows leads a deletion from a blob to claims or copies. It does
// not while other work of the tenant holds the blob, because the deletion of that work will lead there again.
func (s state) awaitsRelease(rows, sum string, b blob) bool {
	for tenant := range s.Scan(rows + sum) {
		claimed := func(sum string) bool { return len(s.holding(tenant, sum).claims) > 0 }
		if s.holding(tenant, sum).work == 0 && (b.copies > 0 || claimed(sum) || slices.ContainsFunc(b.sources, claimed)) {
			return true
		}
	}
	return false
}
