package dispatch

import "testing"

func TestOverdueTaskIsLateWhateverItsFuelLimit(t *testing.T) {
	const hourUs = 3600e6
	j := &job{terms: new(terms)}
	j.terms.fuel = 1e15
	overdue := &task{job: j, cohort: &cohort{}, progress: &progress{fuelPerMs: 1e6}, dueUs: hourUs}
	overdue.cohort.bypass = true
	c := stragglerCheck{nowUs: hourUs}
	if _, late := c.judgeOverdue(overdue); !late {
		t.Error("the task is not late at its original deadline")
	}
}
