# shellcheck shell=bash disable=SC2154
# In Debian's archive, each part has its own directory of headers.
unpack boost1.83 '*/LICENSE_1_0.txt' '*/libs/*/include/boost' '*/libs/numeric/*/include/boost'
cp -rl libs/*/include/boost libs/numeric/*/include/boost "$prefix/include"
# These parts need only their headers, but builds still name their archives.
for name in date_time regex system; do archive boost_$name ""; done
notice LICENSE_1_0.txt
