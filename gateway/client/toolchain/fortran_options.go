package toolchain

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// This file translates the options of gfortran. An option that is not known to be harmless is refused, because many of them
// change the meaning of a program.

var (
	// flang knows these by the same names.
	isFlangOption = words(`-[DU].* -w -P -(no)?cpp -f(fixed|free)-form -ffixed-line-length[-=](\d+|none) -f(no-)?implicit-none
		-f(no-)?backslash -fno-automatic -fdefault-(real|double|integer)-8 -fconvert=.* -fno-underscoring -fopenmp`)

	// These options permit what flang accepts anyway, ask for warnings or debugging aids, or only affect the speed.
	isHarmlessFortranOption = words(`-W.* -pedantic(-errors)? -v -pipe -c -S -M(M?D|P) -ffree-line-length-(\d+|none)
		-fallow-(argument-mismatch|invalid-boz|leading-underscore) -f(no-)?(range-check|backtrace|dump-core|realloc-lhs)
		-f(dollar-ok|cray-pointer|d-lines-as-comments|dec-(structure|static|intrinsic-ints|math|include))
		-f(no-second-underscore|pad-source|no-f2c|align-commons|sign-zero|recursive|record-marker=4)
		-f(coarray=none|preprocessed)
		-f(max-(errors|identifier-length|array-constructor)|fpe-summary|message-length|fp-contract|excess-precision)=.*
		-f(no-)?(stack-arrays|repack-arrays|frontend-.*|protect-parens|external-blas|inline.*|blas-matmul-limit=.*|check-array-temporaries)
		-f(no-)?(unroll-loops|peel-loops|omit-frame-pointer|strict-aliasing|common|lto|exceptions|builtin.*|diagnostics-.*|visibility=.*)
		-f(no-)?(math-errno|trapping-math|signed-zeros|finite-math-only|unsafe-math-optimizations|(associative|reciprocal)-math)
		-f(no-)?(function-sections|data-sections|asynchronous-unwind-tables|optimize-sibling-calls|cx-.*|signaling-nans)
		-f(no-)?fast-math -fno-(bounds-check|rounding-math) -f(file|debug|macro)-prefix-map=.* -fopt-info.*`)

	isRuntimeCheck  = words(`-fcheck=.* -fbounds-check`)
	isZeroingOption = words(`-finit-(local-zero|real=zero|integer=0|logical=false|character=0|derived)`)
	isOptimisation  = words(`-O[0-9sgz]? -Ofast`)

	// clang would refuse these for a C file on the same command line, where GCC only warns.
	isOnlyForFortran = words(`-(no)?cpp -std=(legacy|gnu|f\d+) -f(fixed|free)-.* -f(no-)?(implicit-none|backslash|automatic|range-check)
		-f(no-)?(backtrace|(second-)?underscor.*|recursive|bounds-check) -fall-intrinsics
		-f(default|allow|init|max|fpe)-.* -f(check|convert)=.*`)
)

// opposites has the options that remove an earlier one.
var opposites = map[string]string{"-fno-openmp": "-fopenmp", "-fautomatic": "-fno-automatic", "-funderscoring": "-fno-underscoring"}

// gfortranMacros make build systems choose the options of gfortran, and autoconf optimise.
var gfortranMacros = []string{
	"-D__GFORTRAN__=1", "-D__GNUC__=12", "-D__GNUC_MINOR__=2", "-D__GNUC_PATCHLEVEL__=0", "-D_LP64=1", "-D__LP64__=1", "-D__shardy__=1",
}

// defaultMaxStackBytes is the size above which gfortran keeps a local variable off the stack.
const defaultMaxStackBytes = 65536

// fortranOptions has the meaning of a command line for one Fortran file.
type fortranOptions struct {
	flang         []string // the options of its front end
	optimisation  string   // the option of clang
	maxStackBytes uint64
	zeroLocals    bool
	standard      string   // the value of the last -std
	allIntrinsics bool     // The standard does not limit the intrinsics.
	ignored       []string // the options of which the user is warned
}

func translateFortranOptions(flags []string, source input) (fortranOptions, error) {
	o := fortranOptions{optimisation: "-O0", maxStackBytes: defaultMaxStackBytes}
	o.flang = []string{"-ffree-form", "-nocpp"}
	if strings.HasPrefix(string(source.language), string(fixedFortran)) {
		o.flang[0] = "-ffixed-form"
	}
	if strings.HasSuffix(string(source.language), withMacros) {
		o.flang[1] = "-cpp"
	}
	for len(flags) > 0 {
		option, value := flags[0], ""
		flags = flags[1:]
		if takesValue(option) && len(flags) > 0 {
			value = flags[0]
			flags = flags[1:]
		}
		if err := o.add(option, value); err != nil {
			return o, err
		}
	}
	// A counter of a loop cannot overflow, which lets the optimiser widen it.
	if o.optimisation != "-O0" {
		o.flang = append(o.flang, "-O2", "-fversion-loops-for-stride", "-flang-experimental-integer-overflow")
	}
	if slices.Contains(o.flang, "-cpp") {
		o.flang = append(slices.Clone(gfortranMacros), o.flang...)
	}
	o.flang = append(o.flang, "-I", filepath.Dir(source.word))
	return o, nil
}

func (o *fortranOptions) add(option, value string) error {
	switch limit, isLimit := strings.CutPrefix(option, "-fmax-stack-var-size="); {
	case option == "-J":
		o.flang = append(o.flang, "-module-dir", value)
	case option == "-I", option == "-isystem":
		o.flang = append(o.flang, "-I", value)
	case option == "-D", option == "-U":
		o.flang = append(o.flang, option+value)
	case strings.HasPrefix(option, "-ffixed-line-length-") && isFlangOption(option):
		o.flang = append(o.flang, strings.Replace(option, "length-", "length=", 1))
	case isFlangOption(option):
		o.flang = append(o.flang, option)
	case opposites[option] != "":
		o.flang = slices.DeleteFunc(o.flang, func(earlier string) bool { return earlier == opposites[option] })
	case option == "-Ofast":
		o.optimisation = "-O3"
	case isOptimisation(option):
		o.optimisation = option
	case strings.HasPrefix(option, "-std="):
		o.standard = strings.TrimPrefix(option, "-std=")
	case option == "-fall-intrinsics":
		o.allIntrinsics = true
	case isZeroingOption(option):
		o.zeroLocals = true
	case isLimit:
		bytes, err := strconv.ParseUint(limit, 10, 64)
		if err != nil {
			return fmt.Errorf("%s: want a number of bytes", option)
		}
		o.maxStackBytes = min(bytes, defaultMaxStackBytes)
	case isRuntimeCheck(option):
		o.ignored = append(o.ignored, option)
	case option == "-fwrapv", option == "-fno-strict-overflow": // flang's integers always wrap.
	case option == "-E", option == "-fsyntax-only", slices.Contains([]string{"-MF", "-MT", "-MQ"}, option):
	case !isHarmlessFortranOption(option):
		return fmt.Errorf("the option %s is not available for Fortran, which flang compiles: "+
			"remove it if the program's results do not depend on it", option)
	}
	return nil
}

// withoutFortranOptions returns the options for a C or C++ file.
func withoutFortranOptions(flags []string) (kept []string) {
	for i := 0; i < len(flags); i++ {
		switch {
		case flags[i] == "-J":
			i++
		case takesValue(flags[i]) && i+1 < len(flags):
			kept = append(kept, flags[i], flags[i+1])
			i++
		case !isOnlyForFortran(flags[i]):
			kept = append(kept, flags[i])
		}
	}
	return kept
}
