package workcmd

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

func flagValues(flag *pflag.Flag) []string {
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{flag.Value.String()}
}

// typedFlags returns the flags that were set on c, without those that are secret or that CommandLine adds.
func typedFlags(c *cobra.Command) (flags []submit.TypedFlag) {
	add := func(name string, words ...string) { flags = append(flags, submit.TypedFlag{Name: name, Words: words}) }
	c.Flags().Visit(func(flag *pflag.Flag) {
		for _, v := range flagValues(flag) {
			switch name := flag.Name; {
			case slices.Contains([]string{"reduce", "address", "context", "token"}, name):
			case name == "fuel" && c.Flags().Changed("time-limit"):
			case flag.NoOptDefVal == "":
				add(name, "--"+name, v)
			case v == flag.NoOptDefVal:
				add(name, "--"+name)
			default:
				add(name, "--"+name+"="+v)
			}
		}
	})
	for _, module := range reduceModules(c) { // It must follow --then.
		add("reduce", "--reduce", module)
	}
	return flags
}
