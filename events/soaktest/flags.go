package soaktest

import (
	"flag"
	"os"
	"strconv"
)

// SetParallel lets n parallel tests of the package run at once, instead of one per CPU. Call it
// from TestMain, in a package whose tests mostly wait. The -parallel flag takes precedence.
func SetParallel(n int) { setDefault("test.parallel", n) }

// SetRapidChecks sets the number of cases that each property test of the package runs at the current
// level. Call it from TestMain, in a package that imports pgregory.net/rapid. The -rapid.checks flag
// and RAPID_CHECKS take precedence. Under -short, rapid itself divides the number by five.
func SetRapidChecks(short, normal, soak int) {
	flag.Parse() // Size needs the -short flag.
	if os.Getenv("RAPID_CHECKS") == "" {
		setDefault("rapid.checks", Size(short, normal, soak))
	}
}

// setDefault sets an integer flag, unless the command line sets it.
func setDefault(name string, n int) {
	flag.Parse()
	explicit := false
	flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == name })
	if explicit {
		return
	}
	if err := flag.Set(name, strconv.Itoa(n)); err != nil {
		panic(err)
	}
}
