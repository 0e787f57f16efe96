# shellcheck shell=bash disable=SC2154
unpack boost1.83 '*/libs/program_options/src'
compiler=c++ archive boost_program_options -DNDEBUG libs/program_options/src/!(winmain).cpp
