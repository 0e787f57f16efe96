# shellcheck shell=bash disable=SC2154
unpack boost1.83 '*/libs/filesystem/src'
compiler=c++ archive boost_filesystem "-DNDEBUG -DBOOST_FILESYSTEM_NO_CXX20_ATOMIC_REF -DBOOST_FILESYSTEM_SINGLE_THREADED" \
	libs/filesystem/src/!(windows_*).cpp
