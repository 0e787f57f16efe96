package core

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// microPerUnit is how finely the ledger counts money.
const MicroPerUnit = 1_000_000

// amountRule is the one way to write money on the command line.
const AmountHelp = "Amounts are in units, with at most six places: 12.5. A unit has 1,000,000 micro-units, which is what --json counts in."

// parseAmount reads an amount in units and returns micro-units.
func ParseAmount(name, text string) (uint64, error) {
	if _, err := written.Fraction(text); err != nil {
		return 0, Usagef("%s %w", name, err)
	}
	whole, part, dotted := strings.Cut(text, ".")
	if !allDigits(whole) || dotted && (!allDigits(part) || len(part) > 6) || len(whole) > 20 {
		return 0, Usagef("%s %q: want units with at most six places, for example 12.5", name, text)
	}
	units, err := strconv.ParseUint(whole, 10, 64)
	if err != nil || units > ledger.MaxSupply/MicroPerUnit {
		return 0, Usagef("%s %q: more than there can be", name, text)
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
	return 0, Usagef("%s %q: more than there can be", name, text)
}

// someAmount is parseAmount of what must be more than nothing.
func ParsePositiveAmount(name, text string) (uint64, error) {
	n, err := ParseAmount(name, text)
	if err == nil && n == 0 {
		err = Usagef("%s %q: want more than nothing", name, text)
	}
	return n, err
}

func allDigits(s string) bool {
	return s != "" && strings.Trim(s, "0123456789") == ""
}

// unitsText is an amount as parseAmount takes it.
func FormatUnits(micro uint64) string {
	text := strconv.FormatUint(micro/MicroPerUnit, 10)
	if part := micro % MicroPerUnit; part > 0 {
		text += "." + strings.TrimRight(fmt.Sprintf("%06d", part), "0")
	}
	return text
}

// moneyText is an amount both ways.
func FormatMoney(micro uint64) string {
	return fmt.Sprintf("%s (%d micro-units)", FormatUnits(micro), micro)
}

// partText is millionths as percent.
func FormatPercent(ppm uint64) string {
	return strings.TrimSuffix(strings.TrimSuffix(fmt.Sprintf("%.2f", float64(ppm)/10_000), "0"), ".0") + " %"
}
