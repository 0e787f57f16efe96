package tenants

import "fmt"

// A Quota is the name of a limit on a tenant. Its setting has the same name with the prefix "max_".
type Quota string

// These are the quotas.
const (
	StoredBytes Quota = "stored_bytes"
	OpenJobs    Quota = "open_jobs"
	FuelPerDay  Quota = "fuel_per_day"
)

// A QuotaError reports that a tenant has reached a quota.
type QuotaError struct {
	Tenant      string
	Quota       Quota
	Limit, Used uint64 // Used includes the requests that are in progress
	Asked       uint64 // the new bytes of the request; only for StoredBytes
}

func (e *QuotaError) Error() string {
	var use, remedy, flag string
	switch e.Quota {
	case StoredBytes:
		use, remedy, flag = fmt.Sprintf("%d of %d bytes are stored", e.Used, e.Limit), "delete content that is no longer needed", "stored-bytes"
		if e.Asked > 0 {
			use += fmt.Sprintf(", and the request needs %d more", e.Asked)
		}
	case OpenJobs:
		use, remedy, flag = fmt.Sprintf("%d of %d jobs are open", e.Used, e.Limit), "wait for jobs to end or cancel some", "open-jobs"
	case FuelPerDay:
		use, remedy, flag = fmt.Sprintf("%d of %d fuel is used today", e.Used, e.Limit), "wait until 00:00 UTC", "fuel-per-day"
	}
	return fmt.Sprintf("tenant %s has reached its quota max_%s: %s; %s, or have an admin raise the quota "+
		"(shardy tenant set %[1]s --max-%[5]s N --reason TEXT)",
		e.Tenant, e.Quota, use, remedy, flag)
}
