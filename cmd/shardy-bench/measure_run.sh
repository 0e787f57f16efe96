#!/usr/bin/env bash
# measure_run.sh compares the elapsed time of `shardy run` with that of two native runs at once, which is what two
# replicas on two cores would take at best. Run it in the root of the repository, with shardy on the PATH.
#
# It starts an orchestrator with the default policy, and two workers with one sandbox each.
set -euo pipefail

readonly rounds=3 tiny_chunks=10000
TIMEFORMAT=%R
source=$PWD
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
cd "$work"

build() {
	go build -o words "$source/docs/examples/words/main.go"
	GOOS=wasip1 GOARCH=wasm go build -o words.wasm "$source/docs/examples/words/main.go"
	GOOS=wasip1 GOARCH=wasm go build -o sum.wasm "$source/docs/examples/sum/main.go"
	cat >lengths.c <<-'END'
		#include <stdio.h>
		#include <string.h>
		int main(void) {
		  static char line[4096];
		  while (fgets(line, sizeof line, stdin)) printf("%zu\n", strlen(line));
		}
	END
	cc -O2 -o lengths lengths.c
	clang-19 --target=wasm32-wasi --sysroot=/usr -O2 -Wl,--stack-first,-z,stack-size=8388608 -o lengths.wasm lengths.c
}

start_fleet() {
	local name
	shardy serve --listen 127.0.0.1:0 --address-file address --data-dir data 2>serve.log &
	until [ -s address ]; do
		kill -0 $!
		sleep 0.1
	done
	SHARDY_ADDRESS=http://$(<address)
	export SHARDY_ADDRESS
	for name in a b; do
		shardy worker --server "$SHARDY_ADDRESS" --key-file $name.key --sandboxes 1 2>$name.log &
	done
}

# new_input LINES writes lines of about 200 bytes that no earlier input had, so that nothing is reused.
new_input() {
	tr -s '[:space:]' ' ' <"$source/LICENSE" | fold -sw 190 | awk -v lines="$1" -v salt=$RANDOM '
		{ text[NR] = $0 }
		END { for (n = 0; n < lines; n++) print salt, n, text[n % NR + 1] }' >input
}

# on_workers PROGRAM [FLAG...] shows the messages of a run only if it fails.
on_workers() {
	shardy run "$1.wasm" --input input -o output --split lines "${@:2}" 2>run.log || { cat run.log && return 1; }
}

natively() {
	"./$1" <input >replica &
	"./$1" <input >native
	wait $!
}

# measure LABEL LINES PROGRAM [FLAG...] prints both times of each round.
measure() {
	new_input 100
	on_workers "$3" # The workers compile the program.
	for _ in $(seq $rounds); do
		new_input "$2"
		printf '%s, seconds on workers and natively: ' "$1"
		{
			time on_workers "${@:3}"
			time natively "$3"
		} 2>&1 | paste -s
	done
}

# measure_reuse prints the times of a staged word count of 100 MB, and of its repetition after one line has changed.
measure_reuse() {
	new_input 100
	on_workers words --reduce sum.wasm
	for _ in $(seq $rounds); do
		new_input 500000
		printf 'staged words of 100 MB, seconds at first and after a change: '
		{
			time on_workers words --reduce sum.wasm
			sed -i '250000s/$/ changed/' input
			time on_workers words --reduce sum.wasm
		} 2>&1 | paste -s
	done
	./words <input | cmp - output
}

build
start_fleet
measure "words of 20 MB" 100000 words
measure "line lengths of 200 MB" 1000000 lengths
cmp output native
measure "$tiny_chunks chunks of one line" $tiny_chunks lengths --chunk-size 1
cmp output native
measure_reuse
