# shellcheck shell=bash disable=SC2154
unpack boost1.83 '*/libs/iostreams/test'
echo '#include <boost/test/included/unit_test.hpp>' >framework.cpp
c++ -w -o test.wasm framework.cpp libs/iostreams/test/gzip_test.cpp -lboost_iostreams
job test.wasm </dev/null
