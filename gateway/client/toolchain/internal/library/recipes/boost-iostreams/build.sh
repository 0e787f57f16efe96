# shellcheck shell=bash disable=SC2154
unpack boost1.83 '*/libs/iostreams/src'
compiler=c++ archive boost_iostreams -DNDEBUG libs/iostreams/src/{file_descriptor,mapped_file,zlib,gzip,bzip2}.cpp
