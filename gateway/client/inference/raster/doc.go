// Package raster decodes PNG, JPEG, WebP and TIFF images and scales them to the input size of a network.
//
// Networks are sensitive to the preprocessing that they were trained with, which is usually that of Pillow and
// torchvision. [Canvas.Render] therefore uses Pillow's filter and rounding. An upright, losslessly compressed image
// gives the same pixels as in Pillow. A rotated one may differ by one level of 255, and a JPEG file by a few, because
// its decoders may round differently. Colour profiles are ignored.
//
// The pixels are the same on every CPU, so that one client can reuse the results of another. Each product is therefore
// converted explicitly before it is added, which keeps the compiler from fusing both operations.
//
// An error of this package that is about a file is a predicate, such as "is corrupt", which the caller appends to the
// file's name.
//
// This package is not offered to other programs, and may change in any release.
package raster
