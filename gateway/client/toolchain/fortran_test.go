package toolchain

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func translate(line string) (fortranOptions, error) {
	r, err := parse(Fortran, strings.Fields(line))
	if err != nil {
		return fortranOptions{}, err
	}
	return translateFortranOptions(r.flags, r.inputs[0])
}

func TestGfortransOptionsAreTranslated(t *testing.T) {
	for line, want := range map[string]string{
		"a.f -std=legacy -Wall -g -m64 -fbacktrace -ffixed-line-length-132": "-ffixed-form -nocpp -ffixed-line-length=132 -I .",
		"d/a.f90 -Jm -I i -D X=1 -fbackslash -MMD -MF a.d":                  "-ffree-form -nocpp -module-dir m -I i -DX=1 -fbackslash -I d",
		"a.f -fno-underscoring -fopenmp -funderscoring -fno-openmp":         "-ffixed-form -nocpp -I .",
		"-x f77 a.txt -ffree-form":                                          "-ffixed-form -nocpp -ffree-form -I .",
	} {
		if o, err := translate(line); err != nil || strings.Join(o.flang, " ") != want {
			t.Errorf("%s: got %q, %v; want %q", line, o.flang, err, want)
		}
	}
}

func TestOptionThatChangesResultsIsRefusedByName(t *testing.T) {
	for option := range strings.FieldsSeq(`-freal-4-real-8 -fdefault-real-16 -ff2c -fsecond-underscore -finit-real=nan -finit-integer=7
		-ffpe-trap=invalid -fno-align-commons -fpack-derived -fd-lines-as-code -frecord-marker=8 -fno-sign-zero -fdec -fcoarray=lib -M`) {
		if _, err := translate("a.f " + option); err == nil || !strings.Contains(err.Error(), " "+option+" ") {
			t.Errorf("%s gives %v", option, err)
		}
	}
}

func TestCFileGetsNoOptionsOfFortran(t *testing.T) {
	got := withoutFortranOptions(strings.Fields("-O2 -J m -std=legacy -D -cpp -ffree-form -std=gnu99 -fcheck=all"))
	if want := strings.Fields("-O2 -D -cpp -std=gnu99"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMissingFlangNamesItsInstallation(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	err := Toolchain{}.Compile(t.Context(), Fortran, []string{"--version"})
	if !errors.Is(err, ErrMissing) || !strings.Contains(err.Error(), "install flang-19") {
		t.Errorf("got %v", err)
	}
}

func TestLiteralAfterAnOperatorIsFoundOutsideQuotedText(t *testing.T) {
	for statement, want := range map[string]string{
		`if(s.ne.4_"text")stop`:                  ".ne.",
		`callw(4hIt's,s.eq.4htext,'x')`:          ".eq.",
		`callw(1h",'a',s.eq.1_"text","x")`:       ".eq.",
		`callw('It\'s',s.eq.4htext,'x')`:         ".eq.",
		`callw('a"\'',s.eq.4htext,"x")`:          ".eq.",
		`callw('C:\\',s.eq.4htext,'x')`:          ".eq.",
		`print*,'C:\\','air.sfc.6hourly'`:        "",
		`callw(4hIt's,s.eq.(4hText),'x')`:        "",
		`callw2h('air.sfc.6hourly',"a.run.01_")`: "",
		`print*,'6h','air.sfc.6hourly',4hText`:   "",
	} {
		if got := operatorBeforeLiteral(statement); got != want {
			t.Errorf("%s: got %q, want %q", statement, got, want)
		}
	}
}

func TestSizesOfTypes(t *testing.T) {
	types := newLayouts("%a = type { i8, double, [3 x i16] }\n%\"b c\" = type <{ i8, %a }>\n%loop = type { %loop }\n")
	for text, want := range map[string]uint64{
		"[10 x [3 x float]] zeroinitializer": 120, "%a": 24, `[2 x %"b c"]`: 50, "{}": 0, "{ i1, fp128 }": 32, "{ i8, i128 }": 24,
		"{ i8, <4 x i32> }": 32, "{ { ptr, i8 }, i8 }": 24,
	} {
		if got, ok := types.sizeOf(text); !ok || got != want {
			t.Errorf("%s: got %d, %t; want %d", text, got, ok, want)
		}
	}
	for _, text := range []string{"%loop", "%absent", "{ i8"} {
		if _, ok := types.sizeOf(text); ok {
			t.Errorf("%s has a size", text)
		}
	}
}

func FuzzFortranOptions(f *testing.F) {
	f.Add("-O2 -J m -fmax-stack-var-size=9 -ffixed-line-length-none -cpp")
	f.Fuzz(func(t *testing.T, line string) {
		if o, err := translate("a.f " + line); err == nil && (o.maxStackBytes > defaultMaxStackBytes || !isOptimisation(o.optimisation)) {
			t.Errorf("got %+v", o)
		}
	})
}

func FuzzSignature(f *testing.F) {
	f.Add("  %5 = call fast { double, double } @f_([2 x double] %4, ptr getelementptr (i8, ptr @a, i64 4)) #1")
	f.Add("define internal void @_QFPf() #0 {")
	f.Fuzz(func(t *testing.T, line string) {
		if s, ok := parseSignature(line); ok && s.String() != line {
			t.Errorf("%q became %q", line, s)
		}
	})
}

func FuzzFortranListing(f *testing.F) {
	f.Add(`%t = type { [9000 x double], i32 }
@b_ = common global [8 x i8] zeroinitializer, align 4
@_QQclX1 = linkonce constant [7 x i8] c"/d/a.f\00", comdat
define { ptr, i64 } @f_(ptr %0, [2 x float] %1, ptr nest %2) #0 {
  %3 = alloca %t, i64 1, align 8
  store [2 x float] %1, ptr %0, align 4, !tbaa !1
  call void @llvm.init.trampoline(ptr %3, ptr @f_, ptr %0)
  call void @g_(ptr %0)
  %4 = call {} @_FortranAStop(ptr @_QQclX1, i32 4)
  ret { ptr, i64 } %5
}
declare void @g_()
declare i32 @llvm.lround.i32.f32(float)
!1 = !{!2, !2, i64 0}
!2 = !{!"dummy arg data/x", !3, i64 0}
!3 = !{!"dummy arg data", !4, i64 0}
`)
	f.Fuzz(func(t *testing.T, listing string) {
		got, err := adaptFortran(listing, fortranOptions{maxStackBytes: defaultMaxStackBytes})
		if err == nil && !strings.Contains(got, fortranSection) {
			t.Errorf("the mark is missing in %q", got)
		}
	})
}

func FuzzSymbols(f *testing.F) {
	f.Add(`Global scope: size=0
  srand, EXTERNAL (Subroutine): ProcEntity
  MainProgram scope: p size=0
    rand (Function): ProcEntity REAL(4)
    srand, EXTERNAL: HostAssoc
`)
	f.Fuzz(func(t *testing.T, dump string) {
		for name := range parseSymbols(dump) {
			if !strings.Contains(dump, name) {
				t.Errorf("%s is not in %q", name, dump)
			}
		}
	})
}

func FuzzCallTypes(f *testing.F) {
	f.Add(`  func.func @_QPs() {
    %1 = fir.address_of(@_QPflush) : () -> ()
    %2 = fir.convert %1 : (() -> ()) -> ((!fir.ref<i16>) -> ())
    fir.call %2(%0#1) fastmath<contract> : (!fir.ref<i16>) -> ()
`)
	f.Fuzz(func(t *testing.T, earlier string) {
		for name, calls := range callTypes(earlier) {
			if !strings.Contains(earlier, "@_QP"+name) || strings.Count(calls[0], ":") != 1 {
				t.Errorf("%s has the calls %q", name, calls)
			}
		}
	})
}

func FuzzCommons(f *testing.F) {
	f.Add("a_\t4\tcommon\na_\t8\tcommon\nb_\t4\tdata\nb_\t9\tcommon\n")
	f.Fuzz(func(t *testing.T, section string) {
		for name, c := range parseCommons(section) {
			if c.smallest > c.largest || c.initialisedSize > c.largest {
				t.Errorf("%s is %+v", name, c)
			}
		}
	})
}
