package toolchain

import (
	"context"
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
	isOnlyOfFlang = words(`babs out_of_range`)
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
func (t Toolchain) resolveIntrinsics(ctx context.Context, args []string, source input, scanned, listing string, o fortranOptions) (string, error) {
	if o.hasExtensions() && !mayCallExtension(listing) && !strings.Contains(scanned, "babs") && !strings.Contains(scanned, "out_of_range") {
		return listing, nil
	}
	dump, err := t.readFlang(ctx, append(args, "-w", "-fdebug-dump-symbols"), source)
	if err != nil {
		return "", err
	}
	names, err := calledExtensions(parseSymbols(dump), o)
	if err != nil {
		return "", fmt.Errorf("%s: %w", source.word, err)
	}
	if len(names) == 0 {
		return listing, nil
	}
	earlier, err := t.readFlang(ctx, append(args, "-w", "-emit-hlfir"), source)
	if err != nil {
		return "", err
	}
	calls := callTypes(earlier)
	for _, name := range names {
		listing = withRenamedCalls(listing, o.symbolOf(name), extensionSymbol(name, calls[name]))
	}
	return listing, nil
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

// calledExtensions returns the external procedures for which gfortran would call its extension.
func calledExtensions(uses map[string]procedureUses, o fortranOptions) (names []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		switch u := uses[name]; {
		case u.isIntrinsic && isOnlyOfFlang(name):
			return nil, fmt.Errorf("%s is an intrinsic for flang, but not for gfortran: declare it external if the program has its own", name)
		case u.isIntrinsic && o.excludes(name):
			return nil, fmt.Errorf("%s is an intrinsic for flang, but not for gfortran with -std=%s: "+
				"declare it external if the program has its own, or else add -fall-intrinsics", name, o.standard)
		case !o.hasExtensions() || !u.isUndeclared || !isExtension(name, u.form):
		case u.isDeclared:
			return nil, fmt.Errorf("%s is a procedure of the program, and gfortran's extension where it is not declared: "+
				"declare it external in each caller, or rename it", name)
		default:
			names = append(names, name)
		}
	}
	return names, nil
}

// withRenamedCalls makes a listing call another function. If it defines the old one, that stays, and still calls itself.
func withRenamedCalls(listing, old, name string) string {
	var edited strings.Builder
	var caller string
	var declaration signature
	for line := range strings.Lines(listing) {
		s, ok := parseSignature(line)
		if ok && s.isDefinition() {
			caller = s.name
		}
		if ok && s.name == old && caller != old && strings.HasPrefix(line, " ") {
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
