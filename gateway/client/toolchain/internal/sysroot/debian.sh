# shellcheck shell=bash disable=SC2154
# This file downloads Debian's source packages and caches what is compiled from them. The builds of the sysroot and of
# the Python runtime read it, after they have set these variables:
#
#   product  the prefix of messages
#   here     the directory of the build's own files
#   cache    the directory for downloads and compiled objects

say() { echo "$product: $*" >&2; }
fail() {
	say "$@"
	exit 1
}

# missing_packages [PROGRAM:PACKAGE...] prints the missing ones among these packages and those that every build needs.
missing_packages() {
	local pair
	for pair in clang-19:clang-19 wasm-ld-19:lld-19 llvm-ar-19:llvm-19 curl:curl xz:xz-utils dpkg-deb:dpkg \
		flock:util-linux "$@"; do
		command -v "${pair%:*}" >/dev/null || echo "${pair#*:}"
	done
}

# refuse_missing [PACKAGE...] fails if a package is named.
refuse_missing() { (($# == 0)) || fail "build tools are missing; install them with: sudo apt-get install $*"; }

# lock_cache holds the cache's lock until the script ends.
lock_cache() {
	mkdir -p "$cache"
	exec {lock}>"$cache/lock"
	flock --nonblock "$lock" && return
	say "waiting for another build"
	flock "$lock"
}

# hash_inputs FILE... prints a hash of the compiler's version and of the files, whose names are relative to $here.
hash_inputs() (
	cd "$here"
	{
		clang-19 --version | sed -n 1p
		sha256sum "$@"
	} | sha256sum | cut -c1-32
)

debian_mirror() {
	local mirror=${DEBIAN_MIRROR:-}
	if [[ -z $mirror ]] && command -v apt-get >/dev/null; then
		# shellcheck disable=SC2016 # apt expands the field.
		mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n '/^http/{p;q}')
	fi
	[[ -n $mirror ]] || fail "apt knows no Debian mirror; run apt-get update, or set DEBIAN_MIRROR to the URL of a mirror"
	echo "${mirror%/}"
}

has_hash() { [[ -f $1 && $(sha256sum <"$1") == "$2  -" ]]; }

# download_sources LIST downloads the files that LIST names.
download_sources() {
	local hash path file url
	mkdir -p "$cache/archives"
	while read -r hash path; do
		file=$cache/archives/${path##*/}
		has_hash "$file" "$hash" && continue
		url=$(debian_mirror)/${path//+/%2b}
		say "downloading ${path##*/}"
		if ! curl --fail --silent --show-error --location --retry 3 --output "$file" "$url"; then
			say "cannot download $url; set DEBIAN_MIRROR to a mirror or an archive that has Debian 13"
			exit 3
		fi
		has_hash "$file" "$hash" || fail "$url does not have the SHA-256 hash $hash; set DEBIAN_MIRROR to another mirror"
	done <"$here/$1"
}

# compile NAME DIRECTORY SOURCES SCRIPT [ARGUMENT...] runs the script in the directory, unless it has completed there
# before. The directory's name ends with the hash of its inputs, and it replaces those with other hashes. The script's
# output goes to a log, so it reports progress on descriptor 9.
compile() {
	local name=$1 directory=$2 sources=$3 script=$4
	shift 4
	[[ -f $directory/complete ]] && return
	download_sources "$sources"
	rm -rf "${directory%-*}"-*
	mkdir "$directory"
	say "compiling $name, which may take a few minutes"
	# The user's CFLAGS and similar variables would change the result.
	if ! (cd "$directory" && env -i PATH="$PATH" LC_ALL=C SOURCE_DATE_EPOCH=0 BUILD_PYTHON="${python:-}" \
		JOBS="${JOBS:-$(nproc)}" bash "$here/$script" "$cache/archives" "$@" 9>&2 >"$directory.log" 2>&1); then
		tail -n 30 "$directory.log" >&2
		fail "the compilation failed; see $directory.log"
	fi
	touch "$directory/complete"
}
