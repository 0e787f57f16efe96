# shellcheck shell=bash disable=SC2154
unpack boost1.83 '*/libs/filesystem/test'
c++ -w -o test.wasm libs/filesystem/test/path_unit_test.cpp -lboost_filesystem
job test.wasm </dev/null
