package checks

import (
	"math"
	"time"

	"github.com/shardy-network/orchestrator/actors/x/sample"
)

// usageHalfLife is the time after which the CPU time that a sample has used counts half.
const usageHalfLife = time.Minute

// A refereeUsage carries the fields of a sample.Request that depend on a pipeline's earlier runs.
type refereeUsage struct {
	long   bool
	used   time.Duration // as of usedAt
	usedAt time.Time
}

// request returns a request that lacks only its chunk.
func (u *refereeUsage) request() sample.Request {
	decay := math.Exp2(-float64(time.Since(u.usedAt)) / float64(usageHalfLife))
	return sample.Request{Long: u.long, Used: time.Duration(float64(u.used) * decay)}
}

func (u *refereeUsage) add(a sample.Answer) {
	u.long = a.Long
	u.used = u.request().Used + a.Used
	u.usedAt = time.Now()
}
