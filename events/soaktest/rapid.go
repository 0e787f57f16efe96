package soaktest

import (
	"flag"
	"os"
	"strconv"
)

// SetRapidChecks sets the number of cases that each property test of the package runs at the current
// level. Call it from TestMain, in a package that imports pgregory.net/rapid. The -rapid.checks flag
// and RAPID_CHECKS take precedence. Under -short, rapid itself divides the number by five.
func SetRapidChecks(short, normal, soak int) {
	flag.Parse()
	explicit := os.Getenv("RAPID_CHECKS") != ""
	flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == "rapid.checks" })
	if explicit {
		return
	}
	if err := flag.Set("rapid.checks", strconv.Itoa(Size(short, normal, soak))); err != nil {
		panic(err)
	}
}
