package core

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// MicroPerUnit is the number of micro-units in a unit. The ledger counts money in micro-units.
const MicroPerUnit = 1_000_000

// AmountHelp describes the syntax of amounts, for use in help texts.
const AmountHelp = "Amounts are in units with up to six decimal places, for example 12.5. One unit is 1,000,000 micro-units; --json prints micro-units."

// ParseAmount parses an amount in units and returns it in micro-units. name is the flag or argument
// that error messages mention.
func ParseAmount(name, text string) (uint64, error) {
	if _, err := written.Fraction(text); err != nil {
		return 0, Usagef("%s %w", name, err)
	}
	whole, part, dotted := strings.Cut(text, ".")
	if !allDigits(whole) || dotted && (!allDigits(part) || len(part) > 6) || len(whole) > 20 {
		return 0, Usagef("%s %q: want units with at most six decimal places, for example 12.5", name, text)
	}
	units, err := strconv.ParseUint(whole, 10, 64)
	if err != nil || units > ledger.MaxSupply/MicroPerUnit {
		return 0, Usagef("%s %q exceeds the maximum supply of the ledger", name, text)
	}
	micro := uint64(0)
	if dotted {
		micro, err = strconv.ParseUint(part+strings.Repeat("0", 6-len(part)), 10, 64)
		if err != nil {
			return 0, Usagef("%s %q: %w", name, text, err)
		}
	}
	if sum := units*MicroPerUnit + micro; sum <= ledger.MaxSupply {
		return sum, nil
	}
	return 0, Usagef("%s %q exceeds the maximum supply of the ledger", name, text)
}

// ParsePositiveAmount is like [ParseAmount] but rejects zero.
func ParsePositiveAmount(name, text string) (uint64, error) {
	n, err := ParseAmount(name, text)
	if err == nil && n == 0 {
		err = Usagef("%s %q must be greater than zero", name, text)
	}
	return n, err
}

func allDigits(s string) bool {
	return s != "" && strings.Trim(s, "0123456789") == ""
}

// FormatUnits formats micro-units as units, in the syntax that [ParseAmount] accepts.
func FormatUnits(micro uint64) string { return pay.FormatUnits(micro) }

// FormatMoney formats an amount in both units and micro-units.
func FormatMoney(micro uint64) string {
	return fmt.Sprintf("%s (%d micro-units)", FormatUnits(micro), micro)
}

// FormatPercent formats parts per million as a percentage with up to two decimal places.
func FormatPercent(ppm uint64) string {
	return strings.TrimSuffix(strings.TrimSuffix(fmt.Sprintf("%.2f", float64(ppm)/10_000), "0"), ".0") + " %"
}
