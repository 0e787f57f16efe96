# This program edits a listing of LLVM so that every variadic argument takes 8 bytes. See variadic.go of package toolchain,
# which does the same for programs.

/^  %argp\.next[0-9]* = getelementptr .*, i64 4$/ { sub(/4$/, "8") }

/^  .*(call|invoke) / && match($0, /\([^()]*\.\.\.\) [@%][^ (]+\(/) {
	type = substr($0, RSTART, RLENGTH)
	fixed = gsub(/,/, ",", type)
	line = substr($0, 1, RSTART + RLENGTH - 1)
	argument = ""
	depth = 0
	for (at = RSTART + RLENGTH; depth >= 0; at++) {
		c = substr($0, at, 1)
		depth += (c ~ /[[({<]/) - (c ~ /[])}>]/ || c == "")
		if (depth < 0 || depth == 0 && c == ",") {
			if (fixed-- <= 0 && argument ~ /^ ?(i8|i16|i32|float) /) argument = argument ", i32 0"
			line = line argument c
			argument = ""
		} else {
			argument = argument c
		}
	}
	$0 = line substr($0, at)
}

/^define / && !/^define internal / && match($0, /@[A-Za-z0-9_]+\(.*\.\.\.\) /) {
	name = substr($0, RSTART + 1)
	names = names substr(name, 1, index(name, "(") - 1) " "
}

{ print }

END {
	if (names != "") printf "!wasm.custom_sections = !{!999999999}\n!999999999 = !{!\"shardy.variadic\", !\"%s\"}\n", names
}
