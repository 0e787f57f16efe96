package holdings

import "context"

// Holds reports for each blob whether it counts towards the tenant's stored bytes.
func (x *Index) Holds(ctx context.Context, tenant string, sums [][32]byte) (held []bool, err error) {
	err = x.read(ctx, func(s *state) {
		held = make([]bool, len(sums))
		for i, sum := range sums {
			_, held[i] = s.held[holding{s.tenantIDs[tenant], s.blobIDs[sum]}]
		}
	})
	return held, err
}

// AllStoredBytes returns the stored bytes of each tenant that has any.
func (x *Index) AllStoredBytes(ctx context.Context) (map[string]uint64, error) {
	stored := map[string]uint64{}
	err := x.read(ctx, func(s *state) {
		for name, t := range s.tenantIDs {
			if s.storedBytes[t] > 0 {
				stored[name] = s.storedBytes[t]
			}
		}
	})
	return stored, err
}

// Knows reports whether a tenant has ever had work or uploads.
func (x *Index) Knows(ctx context.Context, tenant string) (known bool, err error) {
	err = x.read(ctx, func(s *state) { _, known = s.tenantIDs[tenant] })
	return known, err
}
