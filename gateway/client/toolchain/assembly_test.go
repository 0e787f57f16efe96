package toolchain

import (
	"strings"
	"testing"
)

func TestOnlyCPUQueriesAreReplaced(t *testing.T) {
	for statement, want := range map[string]string{
		`__asm__ volatile("cpuid\n\t" : "=a"(r[0]), "+c" (c) : "0"(f(1, 2)) : "ebx")`: "r[2] = (c); r[0] = (f(1, 2)); " +
			"__shardy_cpuid(r); (r[0]) = r[0]; (c) = r[2]; }",
		`asm(".byte 0x0f, 0x01, 0xd0" : "=d"(x) : "c"(0))`: "r[2] = (0); __shardy_xgetbv(r); (x) = r[3]; }",
		`asm("cpuid; rdtsc" : "=a"(x))`:                    `asm("cpuid; rdtsc"`,
		`asm("cpuid" : "=r"(x))`:                           `asm("cpuid"`,
		`asm("cpuid" : "=a"(x) : "1"(0))`:                  `asm("cpuid"`,
	} {
		if got := strings.ReplaceAll(withoutCPUQueries(statement), "__shardy_registers", "r"); !strings.Contains(got, want) {
			t.Errorf("%s became %s, which lacks %s", statement, got, want)
		}
	}
}

func FuzzCPUQueries(f *testing.F) {
	f.Add("asm(\"cpuid\"\n: \"=a\"(x), \"=b\"((y))\n: \"0\"(1));")
	f.Fuzz(func(t *testing.T, source string) {
		if got := withoutCPUQueries(source); strings.Count(got, "\n") != strings.Count(cpuDeclarations+source, "\n") {
			t.Errorf("the number of lines has changed in %q", got)
		}
	})
}
