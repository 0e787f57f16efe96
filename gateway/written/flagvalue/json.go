package flagvalue

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// SetJSON sets a flag from a JSON value of the config file. The value's type must match the flag's.
func SetJSON(v pflag.Value, raw []byte) error {
	if list, ok := v.(pflag.SliceValue); ok {
		var texts []string
		if raw[0] != '[' || json.Unmarshal(raw, &texts) != nil {
			return errors.New("want a list of strings")
		}
		return list.Replace(texts)
	}
	switch v.Type() {
	case "string", "duration":
		var text string
		if raw[0] != '"' || json.Unmarshal(raw, &text) != nil {
			return errors.New("want a string")
		}
		return v.Set(text)
	case "bool":
		var b bool
		if err := json.Unmarshal(raw, &b); err != nil {
			return errors.New("want true or false")
		}
		return v.Set(strconv.FormatBool(b))
	case "int", "uint64", "float64":
		var n json.Number
		if raw[0] == '"' || json.Unmarshal(raw, &n) != nil || n == "" {
			return errors.New("want a number")
		}
		if whole, places, ok := strings.Cut(n.String(), "."); ok && strings.Trim(places, "0") == "" {
			return v.Set(whole) // Accept a number such as 5.000 for an integer flag: in JSON, it always means five.
		}
		return v.Set(n.String())
	}
	return fmt.Errorf("a flag of type %s cannot be set in the config file", v.Type())
}
