package programs

// A program is a source package of Debian, with a workload.
type program struct {
	name    string // the name of the package in testdata/sources.txt
	build   string // the shell command of both builds
	binary  string
	with    []string // further packages, which are unpacked in directories with their names
	patched bool     // Debian's patches are applied.
	// prepare is a shell command that creates further files, with the native program as $0 and its sources in $1.
	prepare string
	args    string
	env     []string // for the native program
	memory  int      // of the job in MiB, if it needs more than 256
	input   string
	files   map[string]string
	result  string // the file with the result, if that is not the standard output
	ignore  string // a regular expression for the text that depends on the time or on the program's path; group 1 stays
}

// withoutFMA makes glibc round as it does on the CPUs whose results a job has.
var withoutFMA = []string{"GLIBC_TUNABLES=glibc.cpu.hwcaps=-FMA,-FMA4,-AVX2"}

// catalog returns the programs whose speed is measured too.
func catalog() []program {
	reference := genome(300_000)
	withReference := map[string]string{"ref.fa": fasta(reference)}
	return []program{
		{name: "lua5.4", build: "make -j2 linux", binary: "src/lua", args: "-", input: luaScript},
		{
			// FastTree has no Makefile. This is the command from its source.
			name: "fasttree", build: "gcc -Wall -O3 -finline-functions -funroll-loops -o FastTree fasttree.c -lm",
			binary: "FastTree", args: "-nt -quiet", input: family(60, 600),
		},
		{
			// The default build chooses its code with the instruction CPUID.
			name: "minimap2", build: "make -j2 sse2only=1", binary: "minimap2",
			args: "-c ref.fa -", input: reads(reference, 600, 3000), files: withReference,
		},
		{
			name: "scrm", build: "./bootstrap && make -j2 scrm", binary: "scrm",
			args: "20 600 -t 10 -r 40 100000 -seed 1", ignore: `\A.*`,
			// On a CPU with FMA, glibc rounds one of the 1,025 logarithms in scrm's table differently, and a long run
			// diverges. A job has the native result of the other CPUs.
			env: withoutFMA,
		},
		{
			name: "fairymax", build: "make fairymax fairydir=.", binary: "fairymax", prepare: `cp "$1/data/fmax.ini" .`,
			// The first moves of a game are random, so the search begins later.
			args:   "18",
			input:  "xboard\nnew\nforce\ne2e4\ne7e5\ng1f3\nb8c6\nf1c4\nf8c5\nc2c3\ng8f6\nst 1000\nsd 7\npost\ngo\nquit\n",
			ignore: `(?m)^#.*|^( *\d+ +-?\d+) +\d+`,
		},
		{name: "seqtk", build: "make", binary: "seqtk", args: "comp -", input: reads(reference, 4000, 3000)},
		{
			name: "bwa", build: "make -j2", binary: "bwa", prepare: `"$0" index ref.fa`,
			args: "mem ref.fa -", input: reads(reference, 4000, 150), files: withReference, ignore: `@PG.*`,
		},
		{
			// GCC takes minutes to optimise the 25 MB of tables in training.c.
			name: "prodigal", build: "make training.o CFLAGS= && make", binary: "prodigal",
			args: "-q -i ref.fa", files: withReference,
		},
		{name: "picosat", build: "./configure.sh && make picosat", binary: "picosat", input: formula(230)},
		{
			// The build runs a first bc, which compiles the library of the second.
			name: "bc", build: "./configure && make -j2 -C lib && make -C bc", binary: "bc/bc",
			args: "-l", input: "scale=1200\n4*a(1)\n",
		},
		{
			name: "qhull", build: "cmake -B out && cmake --build out -j2 --target qhull", binary: "out/qhull",
			args: "d Qt i", input: "3 15000\n" + points(15000, false),
		},
		{name: "cadical", build: "./configure && make -j2 cadical", binary: "build/cadical", args: "-q", input: formula(230)},

		{name: "cliquer", build: "make cl", binary: "cl", args: "-q -q -", input: graph(400, 44_000)},
		{
			name: "cd-hit", build: "make -j2 cd-hit-est", binary: "cd-hit-est", args: "-i a.fa -o out",
			files: map[string]string{"a.fa": family(600, 600)}, result: "out.clstr",
		},
		{
			// The source lacks a header that the library of GCC once included.
			name: "probcons", build: "make probcons CXX='g++ -include string.h'", binary: "probcons", args: "a.fa",
			files: map[string]string{"a.fa": family(8, 250)},
		},
		{
			name: "voro++", build: "make -j2 -C src", binary: "src/voro++", args: "0 1 0 1 0 1 points",
			files: map[string]string{"points": points(15000, true)}, result: "points.vol",
		},
	}
}

// fortranPrograms returns programs whose speed is measured separately.
func fortranPrograms() []program {
	return []program{
		{
			// The archive has no top directory, so the build unpacks it again.
			name: "tm-align", build: `tar -xf "$PROGRAMS_CACHE"/archives/tm-align_* && gfortran -O2 -o TMalign TMalign.f`,
			binary: "TMalign", args: "a.pdb b.pdb", memory: 1024,
			files: map[string]string{"a.pdb": chain(1, 400), "b.pdb": chain(2, 400)},
		},
		{
			// The Makefile names /usr/bin/gfortran and -march=native.
			name: "packmol", build: "make FORTRAN=gfortran FLAGS=-O2", binary: "packmol", input: mixture, result: "packed.pdb",
			prepare: `cp "$1"/testing/structure_files/SOD.pdb "$1"/testing/structure_files/CLA.pdb .`,
			env:     withoutFMA,
		},
		{
			// The package builds a translation to C, and lacks the Fortran of the routine that opens the input.
			name: "mopac7", binary: "fortran/mopac",
			build: `cd fortran && rm mopac7lib.f && echo "subroutine getdat; open (5, file='in'); end" >getdat.f90 &&
				gfortran -O2 -w -std=legacy -fno-automatic -o mopac *.f getdat.f90`,
			files: map[string]string{"in": alkanes(28)}, env: withoutFMA, ignore: `(?m)^.*(TIME|CALC'D|SECONDS).*|\w{3} \w{3} .. ..:..:.. \d{4}`,
		},
	}
}

// largerPrograms returns programs that need libraries, threads or the less common parts of Linux.
func largerPrograms() []program {
	return []program{
		{
			// Debian has removed the manual page, whose generation needs further tools.
			name: "gmp-ecm", build: "autoreconf -i && ./configure && touch ecm.1 && make", binary: "ecm",
			args: "-sigma 1:20 -q 20000", input: "10^59+1\n2^193-1\n2^257-1\n",
		},
		{
			// Debian has removed a library that only another of the programs needs.
			name: "hmmer", patched: true,
			build:  "autoconf && ./configure && make -C easel libeasel.a && make -C src phmmer LIBS='-lhmmer -leasel -lpthread -lm'",
			binary: "src/phmmer", prepare: `cp "$1"/tutorial/HBB_HUMAN "$1"/tutorial/globins45.fa .`,
			args: "HBB_HUMAN globins45.fa", ignore: `(?m)^#.*`,
		},
		{
			// Debian has split the libraries off. The program uses zlib, bzip2 and liblzma.
			name: "samtools", with: []string{"htslib", "htscodecs"}, binary: "samtools",
			build: `mv htscodecs htslib && echo '#define HTSCODECS_VERSION_TEXT "1.6.1"' >htslib/htscodecs/htscodecs/version.h &&
				(cd htslib && autoreconf -i && ./configure --disable-libcurl) &&
				autoreconf -i && ./configure --without-curses && make samtools`,
			prepare: `cp "$1"/test/dat/mpileup.1.sam .`, args: "sort -@ 2 -m 10M -n --no-PG -O bam mpileup.1.sam",
		},
		{
			name: "dieharder", build: "autoreconf -i && ./configure --disable-shared && make", binary: "dieharder/dieharder",
			args: "-g 43 -S 3000000000 -d 0 -p 10 -D test_name -D pvalues",
		},
		{
			name: "minisat2", patched: true, build: "make r", binary: "build/release/bin/minisat",
			input: formula(200), ignore: `(?m)^(?:CPU time|Memory used|WARNING).*\n|\(.*/sec\)|time:.*`,
		},
		{
			name: "paml", build: "make -C src codeml CC='gcc -fcommon'", binary: "src/codeml",
			prepare: `cp "$1"/stewart.* "$1"/dat/jones.dat . && sed 's,dat/,,' "$1"/codeml.ctl >codeml.ctl`,
			result:  "mlc", ignore: `Time used.*`,
		},
		{
			name: "glpk", build: "./configure --disable-shared && make", binary: "examples/glpsol",
			prepare: `cp "$1"/examples/jssp.mod .`, args: "--math jssp.mod", ignore: `(?m)^(?:Time|Memory) used.*`,
		},
		{
			name: "mrbayes", build: "./configure --without-readline --disable-avx --disable-fma && make -C src", binary: "src/mb",
			prepare: `cp "$1"/examples/primates.nex .`, result: "primates.nex.t", env: withoutFMA,
			ignore: `\[ID: \d+\]`, // It comes from the clock.
			input:  "set seed=1 swapseed=1 autoclose=yes\nexecute primates.nex\nmcmc nruns=1 ngen=2000 samplefreq=100\nquit\n",
		},
		{
			// The lengths of the branches come from an iteration that amplifies the last bits of logarithms.
			name: "raxml", patched: true, build: "make -f Makefile.SSE3.gcc", binary: "raxmlHPC-SSE3",
			args: "-m GTRGAMMA -p 1 -s a.fa -n a", files: map[string]string{"a.fa": family(12, 300)},
			result: "RAxML_bestTree.a", ignore: `(:\d\.\d{4})\d*`, env: withoutFMA,
		},
		{
			name: "autodocksuite", patched: true, build: "cd autodock && autoreconf -i && ./configure && make default_parameters.h autodock4",
			binary:  "autodock/autodock4",
			prepare: `cd "$1/autodock/Tests" && cp 1pgp_gals_10runs.dpf 1pgp_lig.pdbqt 1pgp_rec.*.map 1pgp_rec.maps.fld ../AD4.1_bound.dat "$OLDPWD"`,
			args:    "-p 1pgp_gals_10runs.dpf -l a.dlg", result: "a.dlg", ignore: `(?m)^((?:ATOM|USER) .*\n)|.*\n`, memory: 1024, env: withoutFMA,
		},
	}
}
