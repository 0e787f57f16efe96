#!/usr/bin/env bash
# measure_sweep.sh [cpu] [memory] [elapsed] measures parameter sweeps on `shardy dev`. Run it on Linux in the root of the
# repository, with shardy, g++, GNU time and GNU parallel on the PATH.
set -euo pipefail

source=$PWD/docs/examples/epidemic/epidemic.cpp
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
cd "$work"

# busy COMMAND... prints the CPU time that the whole machine has used meanwhile, in hundredths of a second.
busy() {
	local before
	before=$(ticks)
	"$@" 2>>log
	echo $(($(ticks) - before))
}
ticks() { awk '$1 == "cpu" { print $2 + $3 + $4 }' /proc/stat; }

measure_cpu() {
	seq 200 >lines
	for _ in warm-up 1 2 3 4 5; do
		echo "sweep $(busy shardy run epidemic.wasm --no-reuse -o out.csv --param seed=1..200 -- 0.3 '{seed}' 50000)," \
			"chunks $(busy shardy run epidemic.wasm --no-reuse -o out.txt --input lines --split lines=1 -- 0.3 1 50000)"
	done
}

measure_memory() {
	echo '#include <stdio.h>
int main(int n, char **v) { puts(v[1]); }' >echo.c
	for n in 100 1000; do
		command time -f "${n}000 tasks: %M KiB, %e s" \
			shardy run echo.c --memory 16 --param "a=1..$n" --param b=1..1000 -o out.csv -- '{a}x{b}' 2>&1 | tail -1
	done
}

measure_elapsed() {
	local people=${PEOPLE:-20000000} # A native run should take a second.
	g++ -O2 -o epidemic "$source"
	command time -f "parallel: %e s" parallel -k ./epidemic 0.3 '{2}' "$people" ::: 1 2 ::: {1..200} >native
	command time -f "shardy: %e s" \
		shardy run epidemic.wasm --param seed=1..200 --parse csv -o out.csv -- 0.3 '{seed}' "$people" 2>&1 | tail -2
	cmp <(grep -v cases native | sed 200q) <(tail -n +2 out.csv | cut -d, -f3-)
}

shardy c++ -O2 -o epidemic.wasm "$source"
shardy dev --workers 2 >dev.log 2>&1 &
until shardy status >/dev/null 2>&1; do sleep 0.2; done
shardy run epidemic.wasm -o out.txt -- 0.3 1 </dev/null 2>log
for part; do "measure_$part"; done
