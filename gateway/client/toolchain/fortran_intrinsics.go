package toolchain

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A procedure that its caller does not declare is intrinsic if the compiler knows its name, and external otherwise. flang and
// gfortran know different names. A program with its own rand would thus call that in a job, but gfortran's on Linux. This file
// gives such calls the meaning that they have for gfortran 12, or refuses them.

// These are the intrinsics that only gfortran knows.
var (
	isExtensionFunction = words(`access algama besj0 besj1 besjn besy0 besy1 besyn ccotan complex cotan cotand dacosd dacosh
		dasind dasinh datan2d datand datanh dbesj0 dbesj1 dbesjn dbesy0 dbesy1 dbesyn dcosd dcotan dcotand derfc dgamma dlgama
		dsind dtand fnum getgid getuid iargc ierrno imagpart int2 int8 irand isatty lgamma lnblnk long malloc mclock mclock8
		ran rand realpart secnds short signal system time time8 zcos zcotan zexp zlog zsin zsqrt`)
	isExtensionSubroutine  = words(`alarm backtrace flush free fseek gerror getarg getlog gmtime idate itime ltime perror srand`)
	isExtensionOfBothForms = words(`chdir chmod ctime dtime fdate fget fgetc fput fputc fstat ftell hostnm kill link lstat stat
		symlnk ttynam umask unlink`)
)

// These are intrinsics of flang, by the first value of -std with which gfortran has them.
var (
	isOf2003 = words(`command_argument_count extends_type_of get_command get_command_argument get_environment_variable
		is_iostat_end is_iostat_eor move_alloc new_line same_type_as selected_char_kind`)
	isOf2008 = words(`acosh asinh atanh atomic_define atomic_ref bessel_j0 bessel_j1 bessel_jn bessel_y0 bessel_y1
		bessel_yn bge bgt ble blt dshiftl dshiftr erf erfc erfc_scaled execute_command_line findloc gamma hypot iall iany
		image_index iparity is_contiguous lcobound leadz log_gamma maskl maskr merge_bits norm2 num_images parity popcnt
		poppar shifta shiftl shiftr storage_size this_image trailz ucobound`)
	isOf2018 = words(`atomic_and atomic_cas atomic_fetch_add atomic_fetch_and atomic_fetch_or atomic_fetch_xor
		atomic_or atomic_xor co_broadcast co_max co_min co_sum failed_images get_team image_status random_init rank
		stopped_images team_number`)
	isOfGNU = words(`abort acosd and asind atan2d atand cdabs cdcos cdexp cdlog cdsin cdsqrt cosd dcmplx dconjg derf
		dfloat dimag dreal etime exit getcwd getenv getpid imag isnan loc lshift or rename rshift second signal sind sizeof
		sleep system tand xor zabs`)

	// gfortran never has these. The others that it lacks, such as atanpi, have no other meaning that a program might give them.
	onlyOfFlang = []string{"babs", "out_of_range"}
)

// hasExtensions reports whether gfortran would know its own intrinsics.
func (o fortranOptions) hasExtensions() bool {
	return o.allIntrinsics || !strings.HasPrefix(o.standard, "f")
}

// excludes reports whether the standard makes gfortran take one of flang's intrinsics for an external procedure.
func (o fortranOptions) excludes(name string) bool {
	switch {
	case o.hasExtensions():
		return false
	case isOf2003(name):
		return o.standard == "f95"
	case isOf2008(name):
		return o.standard == "f95" || o.standard == "f2003"
	case isOf2018(name):
		return o.standard != "f2018" && o.standard != "f2008ts"
	}
	return isOfGNU(name)
}

// symbolOf returns the name that an external procedure has in a listing.
func (o fortranOptions) symbolOf(procedure string) string {
	if slices.Contains(o.flang, "-fno-underscoring") {
		return "@" + procedure
	}
	return "@" + procedure + "_"
}

// resolveIntrinsics edits the calls of a file's listing. The scanner's result shows whether flang must list the file's symbols.
func resolveIntrinsics(view fortranView, scanned, listing string, o fortranOptions) (string, error) {
	isScanned := func(name string) bool { return strings.Contains(scanned, name) }
	hasCandidates := o.hasExtensions() && mayCallExtension(listing)
	if o.hasExtensions() && !hasCandidates && !slices.ContainsFunc(onlyOfFlang, isScanned) {
		return listing, nil
	}
	dump, err := view("-fdebug-dump-symbols")
	if err != nil {
		return "", err
	}
	uses := parseSymbols(dump)
	if err := refuseIntrinsics(uses, o); err != nil || !hasCandidates {
		return listing, err
	}
	earlier, err := view("-emit-hlfir")
	if err != nil {
		return "", err
	}
	calls := callTypes(earlier)
	names, err := calledExtensions(calls, uses)
	for _, name := range names {
		listing = withRenamedCalls(listing, o.symbolOf(name), extensionSymbol(name, calls[name]))
	}
	return listing, err
}

// The group is the name of an external procedure, without its underscore.
var externalProcedure = regexp.MustCompile(`(?m)^de(?:clare|fine) [^@\n]*@([a-z][a-z0-9]*)_?\(`)

func mayCallExtension(listing string) bool {
	return slices.ContainsFunc(externalProcedure.FindAllStringSubmatch(listing, -1), func(m []string) bool {
		return isExtension(m[1], function) || isExtension(m[1], subroutine)
	})
}

func isExtension(name string, form procedureForm) bool {
	return isExtensionOfBothForms(name) || form == function && isExtensionFunction(name) || form == subroutine && isExtensionSubroutine(name)
}

// refuseIntrinsics reports an intrinsic of flang that gfortran would take for an external procedure.
func refuseIntrinsics(uses map[string]procedureUses, o fortranOptions) error {
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		switch {
		case !uses[name].isIntrinsic:
		case slices.Contains(onlyOfFlang, name):
			return fmt.Errorf("%s is an intrinsic for flang, but not for gfortran: declare it external if the program has its own", name)
		case o.excludes(name):
			return fmt.Errorf("%s is an intrinsic for flang, but not for gfortran with -std=%s: "+
				"declare it external if the program has its own, or else add -fall-intrinsics", name, o.standard)
		}
	}
	return nil
}

// calledExtensions returns the external procedures for which gfortran would call its extension. It considers every call that has
// the name and form of one. All calls of such a name in a file must evidently mean the program's procedure, or all the extension.
func calledExtensions(calls map[string][]string, uses map[string]procedureUses) (names []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(calls)) {
		fits := func(types string) bool { return isExtension(name, formOf(types)) }
		hasOtherForm := slices.ContainsFunc(calls[name], func(types string) bool { return !fits(types) })
		switch u := uses[name]; {
		case !slices.ContainsFunc(calls[name], fits):
		case u.isDeclared && !u.isUndeclared:
		case u.isUndeclared && !u.isDeclared && !hasOtherForm:
			names = append(names, name)
		default:
			return nil, fmt.Errorf("%s is a procedure of the program, and gfortran's extension where it is not declared: "+
				"declare it external in each caller, or rename it", name)
		}
	}
	return names, nil
}

// withRenamedCalls makes a listing call another function. If it defines the old one, that stays.
func withRenamedCalls(listing, old, name string) string {
	var edited strings.Builder
	var declaration signature
	for line := range strings.Lines(listing) {
		if s, ok := parseSignature(line); ok && s.name == old && strings.HasPrefix(line, " ") {
			s.name = name
			line = s.String()
			if declaration.name == "" {
				declaration = signature{start: "declare ", result: s.result, name: name, end: ")\n"}.widenedFor(s)
			}
		}
		edited.WriteString(line)
	}
	if declaration.name != "" {
		edited.WriteString(declaration.String())
	}
	return edited.String()
}
