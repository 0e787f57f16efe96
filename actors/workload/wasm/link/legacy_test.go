package link

import "testing"

func TestOnlyLegacyStacksThatCanReachVariablesAreUnsafe(t *testing.T) {
	for _, release := range []string{"323810d", "f60fa808"} {
		for variant, unsafe := range map[string]bool{"small": false, "large": true, "first": false} {
			got, err := ExamineLegacy(program(t, "legacy/"+release+"-"+variant))
			if want := (Legacy{Program: true, UnsafeStack: unsafe}); got != want || err != nil {
				t.Errorf("%s of %s: got %+v, %v, want %+v", variant, release, got, err, want)
			}
		}
	}
}
