# shellcheck shell=bash disable=SC2154
unpack boost1.83 '*/libs/program_options/test'
c++ -w -o test.wasm libs/program_options/test/cmdline_test.cpp -lboost_program_options
job test.wasm </dev/null
