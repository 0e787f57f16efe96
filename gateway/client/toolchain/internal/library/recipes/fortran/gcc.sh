# shellcheck shell=bash
# unpack_gcc PATH... unpacks parts of GCC, whose archive lies within that of Debian's package.
unpack_gcc() {
	unpack gcc-12 '*/gcc-*-dfsg.tar.xz'
	tar -xf gcc-*-dfsg.tar.xz --strip-components=1 --no-same-owner --wildcards --no-wildcards-match-slash "${@/#/*/}"
}
