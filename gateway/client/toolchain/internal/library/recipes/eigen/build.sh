# shellcheck shell=bash disable=SC2154
# Programs name the headers with or without the directory eigen3.
unpack eigen3
# clang calls itself GCC 4, for which Eigen avoids a fault with assembly.
sed -i 's/^#if EIGEN_COMP_GNUC && EIGEN_COMP_GNUC < 63/#if 0/' Eigen/src/Core/arch/SSE/PacketMath.h
mkdir -p "$prefix/include/eigen3/unsupported"
cp -r Eigen signature_of_eigen3_matrix_library "$prefix/include/eigen3"
cp -r unsupported/Eigen "$prefix/include/eigen3/unsupported"
ln -s eigen3/{Eigen,unsupported,signature_of_eigen3_matrix_library} "$prefix/include"
notice COPYING.{README,MPL2,BSD,APACHE,MINPACK,LGPL}
