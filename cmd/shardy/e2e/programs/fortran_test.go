package programs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

func TestFortranFilesGiveGfortransResults(t *testing.T) {
	needTools(t)
	files, err := os.ReadDir("testdata/fortran")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		name := file.Name()
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, map[string]string{name: readFile(t, "testdata/fortran", name)})
			job := output(t, dir, "", site.Binary, "wasm", "run", name)
			checkEqual(t, output(t, dir, "", "ls"), name+"\n") // No file of a module is left.
			options := []string{"gfortran", "-ffree-line-length-none", name}
			if strings.HasPrefix(name, "openmp") { // The option would also put large arrays on the stack.
				options = append(options, "-fopenmp")
			}
			output(t, dir, "", options...)
			checkEqual(t, job, output(t, dir, "", "./a.out"))
		})
	}
}

// checkBuildsAgree builds the program p with a shell command, natively and for jobs, and compares the outputs.
func checkBuildsAgree(t *testing.T, files map[string]string, build, input string) {
	t.Helper()
	native, job := writeFiles(t, files), writeFiles(t, files)
	output(t, native, "", "sh", "-c", build)
	output(t, job, "", site.Binary, "build", "sh", "-c", build)
	want := output(t, native, input, "sh", "-c", "cat >input && ./p first <input") // A job can rewind its input.
	checkEqual(t, output(t, job, input, site.Binary, "wasm", "run", "p", "--arg=first"), want)
}

func TestFortranCallsAndIsCalledByC(t *testing.T) {
	needTools(t)
	checkBuildsAgree(t, map[string]string{
		"main.c": `#include <complex.h>
			#include <stdio.h>
			extern struct { int n; double x[2]; } shared_;
			void show_(int *, char *), label_(char *, long, int *), visit_(void (*)(int *, char *, long));
			double complex scale(float complex, double complex);
			float complex conjugate_(float complex *);
			double complex from_c(double complex z, float complex c, signed char n) { return z * c + n; }
			void visitor(int *n, char *text, long length) { printf("%d %.*s\n", *n, (int)length, text); }
			int main() {
				char text[6];
				printf("before\n");
				show_(&(int){7}, "x"); // The hidden length is missing, as in most calls of LAPACK.
				double complex z = scale(1 + 2 * I, 3 - I) + conjugate_(&(float complex){I});
				label_(text, sizeof text, &shared_.n);
				printf("%g %g %.6s %g\n", creal(z), cimag(z), text, shared_.x[1]);
				visit_(visitor);
			}`,
		"part.f90": `subroutine show(n, letter)
			  character :: letter
			  real(8) :: x
			  common /shared/ k, x(2)
			  k = n
			  x = 2.5
			  print *, n, letter
			end
			complex(8) function scale(c, z) bind(c)
			  complex(4), value :: c
			  complex(8), value :: z
			  interface
			    complex(8) function from_c(z, c, n) bind(c)
			      complex(8), value :: z
			      complex(4), value :: c
			      integer(1), value :: n
			    end
			  end interface
			  scale = from_c(z, c, -3_1)
			end
			complex function conjugate(c)
			  complex c
			  conjugate = conjg(c)
			end
			character(6) function label(n)
			  write (label, '(a, i0)') 'n=', n
			end
			subroutine visit(f)
			  call f(5, 'five')
			end`,
	}, "gfortran -O2 -c part.f90 && ar rc libpart.a part.o && gcc -O2 -o p main.c -L. -lpart $(test $FC || echo -lgfortran)", "")
}

func TestOldFortranLinksAsOnLinux(t *testing.T) {
	needTools(t)
	checkBuildsAgree(t, map[string]string{
		// Each block is smallest in the first file that has it, and only an archive has its initial values.
		"main.f": `      COMMON K
      COMMON /GIVEN/ L
      COMMON /OTHER/ M(3)
      EXTERNAL SHOW
      CALL APPLY(SHOW)
      CALL SHOW(1, 'LONG TEXT')
      CALL COUNT(1)
      CALL COUNT(2, 30)
      CALL FILL
      PRINT *, K, L, M
      END`,
		"fill.f": `      SUBROUTINE FILL
      COMMON K(5000)
      COMMON /GIVEN/ L(5000)
      COMMON /OTHER/ M(3)
      PRINT *, SUM(K), SUM(L)
      K = 1
      L = 2
      PRINT *, SUM(K), SUM(L)
      END
      SUBROUTINE APPLY(F)
      CALL F(2, 'PASSED', 3.5)
      END`,
		"show.f": `      SUBROUTINE SHOW(N, TEXT)
      CHARACTER*(*) TEXT
      IF (N .EQ. 1) PRINT *, TEXT
      END
      SUBROUTINE COUNT(N, MORE)
      IF (N .EQ. 2) PRINT *, MORE
      END`,
		"data.f": `      BLOCK DATA
      COMMON /GIVEN/ L(2)
      COMMON /OTHER/ M(3)
      DATA L, M /4, 5, 6, 7, 8/
      END`,
		// GNU's linker would not extend the block, so the native build gets it with its full size.
	}, `test $FC || sed -i 's/L(2)/L(5000)/; s/DATA L,/DATA L(1), L(2),/' data.f
		gfortran -O2 -c data.f && ar rc libdata.a data.o && gfortran -O2 -std=legacy -o p main.f fill.f show.f libdata.a`, "")
}

func TestGfortransOptionsKeepTheirMeaning(t *testing.T) {
	needTools(t)
	checkBuildsAgree(t, map[string]string{
		"size.h": "      PARAMETER (N = 3)\n",
		"m.f90":  "module m\n real :: third = 1. / 3\nend",
		"p.F": `      USE M
      INCLUDE 'size.h'
      CHARACTER*9 WORD
      READ *, I
      REWIND 5
      READ *, J, X
      CALL GETARG(1, WORD)
      PRINT *, THIRD, 1D0 / N, I, J, X, WORD, KIND(I), FACTOR,                      'BEYOND COLUMN 72'
      CALL TICK
      CALL TICK
      END
      SUBROUTINE TICK
      DIMENSION K(2)
      K(2) = K(2) + 1
      PRINT *, K
      END`,
	}, `mkdir modules headers && mv size.h headers
		flags='-O3 -g -march=native -Wall -std=legacy -fallow-argument-mismatch -fbacktrace -fcheck=bounds -ffree-line-length-none
			-ffixed-line-length-132 -fdefault-real-8 -fdefault-double-8 -fno-automatic'
		gfortran $flags -J modules -c m.f90 && gfortran $flags -Imodules -I headers -DFACTOR=6 -o p p.F m.o -lgfortran -lquadmath -lm`,
		"4 2.5\n")
	checkBuildsAgree(t, map[string]string{"p.f90": `call count(3)
		call count(3)
		end
		subroutine count(n)
		  integer :: small(5), large(50000), automatic(n)
		  print *, sum(small), sum(large), sum(automatic)
		  small = 1; large = 1; automatic = 1
		  call flush(small(1) + automatic(1) + 4)
		end`}, "gfortran -finit-local-zero -frecursive -o p p.f90", "")
}

func TestHollerithArgumentOffTheStackIsPadded(t *testing.T) {
	needTools(t)
	checkBuildsAgree(t, map[string]string{"p.f90": `call words(2HAb, 5HFive!)
		end
		subroutine words(k, d)
		  double precision d
		  print '(a4, "|", a8, "|")', k, d
		end`}, "gfortran -std=legacy -fmax-stack-var-size=1 -o p p.f90", "")
}

func TestStandardOutputKeepsItsOrderUnderAnotherUnit(t *testing.T) {
	needTools(t)
	source := "open (9, file='/dev/stdout')\nwrite (9, *) 1\nprint *, 2\nwrite (9, *) 3\nend"
	checkBuildsAgree(t, map[string]string{"p.f90": source}, "gfortran -o p p.f90", "")
}

// Old programs append to a file by reading until its end.
func TestLegacyProgramWritesAfterTheEndOfAFile(t *testing.T) {
	needTools(t)
	files := map[string]string{"p.f90": `open (1, status='scratch')
		read (1, *, end=10)
		10 write (1, *, iostat=ios) 1
		print *, ios
		end`}
	checkBuildsAgree(t, files, "gfortran -std=legacy -o p p.f90", "")
	checkBuildsAgree(t, files, "gfortran -std=legacy -std=gnu -o p p.f90", "")
}

// gfortran calls its extension unless the caller declares the name, uses it in another form, or is limited by -std.
func TestOwnProcedureWithTheNameOfAnExtension(t *testing.T) {
	needTools(t)
	files := map[string]string{
		"p.f90": `real :: rand
			common /secnds/ k
			call srand(7)
			print *, rand(0), irand(0), lnblnk('a  ')
			call time(k)
			call declared
			print *, k
			end
			real function rand(i)
			rand = 7 + i
			end`,
		"q.f90": `module m
			  real, external :: rand
			end
			subroutine declared
			  use m
			  external srand
			  call srand(1)
			  call inner
			contains
			  subroutine inner
			    call apply(srand)
			    call srand(3)
			    print *, rand(1)
			  end
			end
			subroutine apply(f)
			  call f(2)
			end
			subroutine srand(i)
			  print *, 'own srand', i
			end
			subroutine time(k)
			  k = 5
			end
			function irand(i)
			  irand = -i
			end`,
		"r.c": "int lnblnk_(void) { return 99; }",
	}
	checkBuildsAgree(t, files, "gfortran -o p p.f90 q.f90 r.c", "")
	checkBuildsAgree(t, files, "gfortran -O2 -std=f2008 -o p p.f90 q.f90 r.c", "")
	checkBuildsAgree(t, files, "gfortran -O2 -std=f2008 -fall-intrinsics -o p p.f90 q.f90 r.c", "")
	checkBuildsAgree(t, files, "gfortran -fno-underscoring -funderscoring -o p p.f90 q.f90 r.c", "")
	// Within a procedure that is not recursive, its name means the extension too.
	checkBuildsAgree(t, map[string]string{
		"p.f90": "subroutine srand(i)\nif (i == 3) call srand(4)\nend\nsubroutine s\ncall srand(5)\nend",
		"q.f90": "external srand\ncall s\ncall srand(3)\nprint *, irand(0)\nend",
	}, "gfortran -frecursive -o p p.f90 q.f90", "")
	// The C library has these names.
	checkBuildsAgree(t, map[string]string{"p.f90": "call srand(7)\nprint *, rand(0)\nend"}, "gfortran -fno-underscoring -o p p.f90", "")
}

func TestSubmoduleCallsExtensionsBesideGenericsOfTheirNames(t *testing.T) {
	needTools(t)
	checkBuildsAgree(t, map[string]string{
		"m.f90": `module m
			  type t
			  contains
			    procedure, nopass :: s
			    generic :: flush => s
			  end type
			  interface
			    module subroutine s
			    end
			  end interface
			end`,
		"s.f90": `submodule(m) q
			contains
			  module subroutine s
			    integer irand
			    print *, irand(0)
			    call flush(6)
			  end
			end`,
		"p.f90": "use m\ntype(t) x\ncall x%flush()\nend\nfunction irand(i)\nirand = -7\nend",
	}, "gfortran -o p m.f90 s.f90 p.f90", "")
}

func TestExtensionsAcceptTheirUsualTypes(t *testing.T) {
	needTools(t)
	checkBuildsAgree(t, map[string]string{"p.f90": `integer :: access, chdir, hostnm, unlink, time, v(3)
		integer(8) :: time8
		integer, allocatable :: w(:)
		real(8) :: derfc, dgamma, dlgama
		real :: t(2)
		character(24) :: fdate
		character(99) :: s, names(2)
		w = [0, 0, 0, 1]
		call idate(v)
		call itime(w(1:3))
		call getarg(w(4), names(2)(3:))
		call getlog(s)
		call flush()
		call flush(6)
		call subroutines
		if (w(4) == 0) then
		  if (w(1) > 0) print *, 'never'
		else
		  call getarg(0, s)
		end if
		print *, access('absent', 'r'), chdir('absent'), unlink('ab' // 'sent'), hostnm(s), iargc(), lnblnk(names(2)(3:))
		print *, len_trim(fdate()), time() >= 0, time8() >= 0, dtime(t) >= 0, secnds(0.) >= 0, irand(), ran(0), rand(w(4))
		print '(4f9.4)', algama(3.), derfc(1d0), dgamma(3d0), dlgama(3d0)
		end`, "q.f90": `subroutine subroutines
		real :: t(2)
		character(99) :: s
		call fdate(s)
		call dtime(t, x)
		call hostnm(s)
		call chdir('absent', i)
		call unlink('absent', j)
		print *, i, j
		end`}, "gfortran -O2 -o p p.f90 q.f90", "")
}

func TestIntrinsicThatTheStandardExcludesIsRefused(t *testing.T) {
	needTools(t)
	const own = "print *, nint(gamma(4.))\nend\nfunction gamma(x)\ngamma = x\nend"
	const modules = "use iso_c_binding\nuse iso_fortran_env\nuse ieee_arithmetic\nprint *, c_sizeof(c_int), ieee_is_nan(1.)\nend"
	checkBuildsAgree(t, map[string]string{"p.f90": own}, "gfortran -std=f2008 -o p p.f90", "")
	checkBuildsAgree(t, map[string]string{"p.f90": "external gamma\n" + own}, "gfortran -std=f95 -o p p.f90", "")
	checkBuildsAgree(t, map[string]string{"p.f90": modules}, "gfortran -std=f2008 -o p p.f90", "")
	out, err := command(t, writeFiles(t, map[string]string{"p.f90": own}), "", site.Binary, "fortran", "-std=f95", "p.f90").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "gamma is an intrinsic for flang, but not for gfortran with -std=f95") {
		t.Errorf("got %v: %s", err, out)
	}
}

func TestDefaultIntegersCanHaveEightBytes(t *testing.T) {
	needTools(t)
	checkBuildsAgree(t, map[string]string{"p.f90": `integer :: v(4), iargc
		logical :: found
		character(9) :: word
		common /itime/ n
		read (*, *, iostat=ios) n
		v = [(n * i, i = 1, 4)]
		call getarg(iargc(), word)
		open (11, file='f', form='unformatted')
		write (11) v
		flush (11)
		inquire (11, exist=found, size=length)
		rewind 11
		read (11, iostat=ios) v, k
		print *, kind(n), huge(n), sum(v), maxloc(v), nint(3d9), 2**40, 1.5**(n / n), found, length, ios > 0, word, len_trim(word)
		end`}, "gfortran -O2 -fdefault-integer-8 -o p p.f90", "5000000000\n")
}

func TestFortranIncludesTheFileOfALibrary(t *testing.T) {
	needTools(t)
	source := `use iso_c_binding
		include 'fftw3.f03'
		complex(c_double_complex) :: x(2) = [3, 1], y(2)
		call fftw_execute_dft(fftw_plan_dft_1d(2, x, y, FFTW_FORWARD, FFTW_ESTIMATE), x, y)
		print '(2i0)', nint(real(y))
		end`
	dir := t.TempDir()
	output(t, dir, source, site.Binary, "fortran", "-I/usr/include", "-x", "f95", "-o", "p.wasm", "-")
	checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p.wasm"), "42\n")
}

func TestFortranFailuresNameTheirCause(t *testing.T) {
	needTools(t)
	for name, c := range map[string]struct{ source, want string }{
		"stop":     {"stop 3", "STOP 3"},
		"error":    {"error stop 'no convergence'", "no convergence"},
		"input":    {"read *, i", "file input.f90 (unit = 5, file = 'stdin')"},
		"file":     {"open (1, file='absent', status='old')", "No such file"},
		"memory":   {"real, allocatable :: x(:)\nallocate (x(100000000))\nprint *, x(1)", "raise --memory"},
		"system":   {"call system('sort a')", "a job cannot start other processes"},
		"extended": {"real(10) x\nread *, x\nprint *, x * x", "real(10) is not available"},
		"pause":    {"pause 'singular matrix'", "PAUSE: a job cannot be resumed"},
		"half":     {"real(selected_real_kind(3)) x\nread *, x\nprint *, x * x", "ask for 6 digits"},
		"flags":    {"use ieee_exceptions\nlogical l\ncall ieee_get_flag(ieee_overflow, l)\nprint *, l", "ieee_get_flag is not available"},
		"rounding": {"use ieee_arithmetic\ncall ieee_set_rounding_mode(ieee_up)", "ieee_set_rounding_mode is not available"},
		"wrapped": {
			"type, bind(c) :: t\nreal x\nend type\ninterface\ntype(t) function f() bind(c)\nimport\nend\nend interface\nprint *, f()",
			"function f cannot return",
		},
		"lowercase":  {"character(4) :: s = 'Text'\nprint *, s.ne.1_'Text'", "put it in parentheses"},
		"hollerith":  {"character(4) :: s = 'Text'\ncall w(4HIt's, s.EQ.4HText, 'x')", "after .eq. to lower case"},
		"digits":     {"character(200) :: s = repeat('1', 200)\nread (s, *, round='up') x", "only be read with ROUND='nearest'"},
		"undeclared": {"implicit none\nprint *, iargc()", "declare it like an external function"},
		"ambiguous":  {"print *, rand(0)\nend\nsubroutine s\nexternal rand\nprint *, rand(0)", "declare it external in each caller"},
		"forms":      {"integer irand\nprint *, irand(0)\nend\nsubroutine s\ncall irand(k)", "declare it external in each caller"},
		"specific": {
			"print *, irand(0)\nend\nsubroutine s\ninterface irand\nfunction irand(i)\nend\nend interface\nprint *, irand(0)",
			"declare it external in each caller",
		},
		"entry": {
			"call srand(1)\nend\nrecursive subroutine s(i)\nentry srand(i)\nif (i > 0) call srand(i - 1)",
			"declare it external in each caller",
		},
		"absent":     {"call perror('a')\nend\nsubroutine perror(s)\ncharacter(*) s", "perror is not available; declare it external"},
		"result":     {"print *, time()", "time needs other types or ranks, as in integer time()"},
		"wide":       {"real(16) rand\nprint *, rand()", "rand needs other types"},
		"generic":    {"print *, algama(3d0)", "algama needs other types"},
		"short":      {"character c\ncall getarg(1, c)\ncall getarg(1_2, c)", "getarg needs other types"},
		"elemental":  {"real(8) dgamma\nprint *, dgamma([3d0, 4d0])", "dgamma needs other types"},
		"strings":    {"character(3) :: s(2) = ['a  ', 'abc']\nprint *, lnblnk(s)", "lnblnk needs other types"},
		"length":     {"character(30) fdate\nprint *, fdate()", "fdate needs other types"},
		"status":     {"integer(8) k\ncall unlink('a')\ncall unlink('a', k)", "unlink needs other types"},
		"intrinsic":  {"print *, babs(1_1)", "babs is an intrinsic for flang"},
		"conversion": {"implicit none\nprint *, int8(1)", "write int(x, 8)"},
		"closures": {
			"call host\nend\nrecursive subroutine host\ni = 0\ncall apply(inner)\ncontains\n" +
				"subroutine inner\ni = i + 1\ncall host\nend\nend\nrecursive subroutine apply(f)\ncall f",
			"the same internal procedure",
		},
	} {
		t.Run(name, func(t *testing.T) {
			file := name + ".f90"
			r := site.Command(t, nil, "wasm", "run", filepath.Join(writeFiles(t, map[string]string{file: c.source + "\nend\n"}), file))
			if r.Code == 0 || !strings.Contains(r.ErrOut, c.want) {
				t.Errorf("exit status %d, want a failure with %q:\n%s", r.Code, c.want, r.ErrOut)
			}
		})
	}
}

func TestContinuedLiteralIsNotPaddedSilently(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{
		"p.f":      "      CHARACTER*9 S\n      DATA S /'ABC\n     +DEF'/\n      END\n",
		"blanks.f": "      CHARACTER*1000000 S\n      DATA S /' '/\n      END\n",
	})
	output(t, dir, "", site.Binary, "fortran", "-ffixed-line-length-none", "-c", "blanks.f")
	out, err := command(t, dir, "", site.Binary, "fortran", "-ffixed-line-length-none", "p.f").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "joined with //") {
		t.Errorf("got %v: %s", err, out)
	}
}

func TestPipedSourceIsCheckedLikeAFile(t *testing.T) {
	needTools(t)
	for want, source := range map[string]string{
		"put it in parentheses": "character(4) s\nprint *, s.ne.&\n&1_'Text'\nend",
		"function f cannot return": "module m\ntype, bind(c) :: t\nreal x\nend type\ncontains\n" +
			"type(t) function f() bind(c)\nf%x = 1\nend\nend",
	} {
		out, err := command(t, t.TempDir(), source, site.Binary, "fortran", "-c", "-o", "p.o", "-x", "f95", "-").CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("got %v, want %q: %s", err, want, out)
		}
	}
}

var mixedProject = map[string]string{
	"model.f90": "module model\ncontains\ninteger function twice(n)\ntwice = 2 * n\nend function\nend module\n",
	"part.f":    "      SUBROUTINE PART(N)\n      USE MODEL\n      PRINT '(I0)', TWICE(N)\n      END\n",
	"main.cpp":  `extern "C" void part_(int *); int main() { try { throw 21; } catch (int n) { part_(&n); } }`,
	"Makefile":  "p: main.o model.o part.o\n\t$(CXX) -o $@ $^\n%.o: %.f90\n\t$(FC) -c $<\n",
	"CMakeLists.txt": `cmake_minimum_required(VERSION 3.21)
		project(p C CXX Fortran)
		include(FortranCInterface)
		FortranCInterface_VERIFY(CXX)
		add_library(part part.f model.f90)
		set_target_properties(part PROPERTIES Fortran_MODULE_DIRECTORY modules)
		add_executable(p main.cpp)
		target_link_libraries(p part)`,
	"configure.ac": `AC_INIT([p], [1])
		AC_PROG_CXX
		AC_PROG_F77
		AC_PROG_FC
		AC_FC_SRCEXT([f90])
		AC_FC_LIBRARY_LDFLAGS
		AC_F77_FUNC([part])
		test "$part $FFLAGS" = "part_ -g -O2" || exit 1
		$FC -c model.f90 && $F77 -c part.f && $CXX -o p main.cpp model.o part.o $FCLIBS`,
}

func TestBuildSystemsCompileFortran(t *testing.T) {
	needTools(t)
	for name, script := range map[string]string{
		"make":     `"$0" build make`,
		"cmake":    `"$0" build cmake . && make`,
		"autoconf": `autoreconf -i && "$0" build ./configure`,
	} {
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, mixedProject)
			output(t, dir, "", "sh", "-c", script, site.Binary)
			checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p"), "42\n")
		})
	}
}

func TestCMakeFindsLAPACKForC(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{
		"p.c": `#include <stdio.h>
			void dposv_(char *, int *, int *, double *, int *, double *, int *, int *);
			int main() {
				int n = 2, one = 1, info;
				double a[] = {4, 2, 2, 3}, b[] = {20, 14};
				dposv_("U", &n, &one, a, &n, b, &n, &info);
				printf("%g%g\n", b[0], b[1]);
			}`,
		"CMakeLists.txt": `cmake_minimum_required(VERSION 3.21)
			project(p C)
			find_package(LAPACK REQUIRED)
			add_executable(p p.c)
			target_link_libraries(p LAPACK::LAPACK)`,
	})
	output(t, dir, "", site.Binary, "build", "sh", "-c", "cmake . && make")
	checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p"), "42\n")
}

func TestBuildRefusesTheHostsCompilers(t *testing.T) {
	needTools(t)
	files := map[string]string{"p.f90": "end\n", "p.c": "int main() {}\n"}
	for compiler, source := range map[string]string{"gfortran": "p.f90", "flang-new-19": "p.f90", "gcc": "p.c", "clang-19": "p.c"} {
		path, err := exec.LookPath(compiler)
		if err != nil {
			t.Fatal(err)
		}
		dir := writeFiles(t, files)
		out, err := command(t, dir, "", site.Binary, "build", path, source).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "a compiler of this machine") {
			t.Errorf("%s gives %v: %s", path, err, out)
		}
		checkEqual(t, output(t, dir, "", "ls"), "p.c\np.f90\n")
	}
	output(t, writeFiles(t, files), "", site.Binary, "build", "COMPILER_PATH=", "sh", "-c", "/usr/bin/gcc p.c && ./a.out")
}

func TestFortranProgramDoesNotDependOnItsDirectory(t *testing.T) {
	needTools(t)
	compile := func() string {
		dir := writeFiles(t, map[string]string{"p.f90": "include 'read.h'\nstop\nend\n", "read.h": "read *, i\n"})
		output(t, dir, "", site.Binary, "fortran", "-o", "p.wasm", filepath.Join(dir, "p.f90"))
		return readFile(t, dir, "p.wasm")
	}
	checkEqual(t, compile(), compile())
}
