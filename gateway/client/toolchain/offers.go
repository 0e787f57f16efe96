package toolchain

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client/toolchain/internal/library"
)

// librariesVariable limits the libraries that are built on demand. Its value is a list of their names, or "none".
const librariesVariable = "SHARDY_LIBRARIES"

// checkOffers refuses a value of librariesVariable that has an unknown name.
func checkOffers() error {
	for name := range strings.FieldsFuncSeq(os.Getenv(librariesVariable), isComma) {
		if _, err := library.Named(name); err != nil && name != "none" {
			return fmt.Errorf("%s: %w", librariesVariable, err)
		}
	}
	return nil
}

func isComma(c rune) bool { return c == ',' }

// isOffered reports whether a command that misses a library receives it. Otherwise the library is absent, as a test of configure
// may well find. Fortran's runtime is a part of its compiler.
func isOffered(r library.Recipe) bool {
	chosen := os.Getenv(librariesVariable)
	switch {
	case r.Name == "fortran":
		return true
	case runtime.GOOS != "linux", slices.Contains(r.Needs, "fortran") && !hasFlang():
		return false
	}
	for name := range strings.FieldsFuncSeq(chosen, isComma) {
		wanted, err := library.Named(name)
		if err == nil && slices.ContainsFunc(wanted.WithNeeds(), func(needed library.Recipe) bool { return needed.Name == r.Name }) {
			return true
		}
	}
	return chosen == ""
}

// offered filters the result of a search for a library.
func offered(r library.Recipe, found bool) (library.Recipe, bool) { return r, found && isOffered(r) }

func hasFlang() bool {
	_, err := findTool(flang)
	return err == nil
}
