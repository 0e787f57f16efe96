// libjpeg reports an error by calling a function that must not return, for which Pillow uses longjmp. That needs
// WebAssembly's exception handling, which admission refuses.
//
// Here longjmp sets a flag instead, and unwind.awk makes every function of libjpeg and of Pillow's two codecs return
// when it finds the flag set after a call. Both codecs begin with setjmp, so calling the codec again, with setjmp now
// returning 1, runs its error handler. The codecs never call Python, so only one of them is active at a time.
#include "Imaging.h"
#include "setjmp.h"

int jpeg_unwinding; // The code that unwind.awk inserts reads this flag.

void start_unwinding(void) { jpeg_unwinding = 1; }

int has_unwound(void) {
  int unwound = jpeg_unwinding;
  jpeg_unwinding = 0;
  return unwound;
}

// compile.sh gives these names to Pillow's codecs.
typedef int Codec(Imaging image, ImagingCodecState state, UINT8 *data, int size);
Codec decode_jpeg, encode_jpeg;

static int run(Codec *codec, Imaging image, ImagingCodecState state, UINT8 *data, int size) {
  // Functions that return early do not restore the stack pointer. A volatile variable gives this function a stack
  // frame, and so an epilogue that does.
  volatile int result = codec(image, state, data, size);
  if (jpeg_unwinding) result = codec(image, state, data, size);
  return result;
}

int ImagingJpegDecode(Imaging image, ImagingCodecState state, UINT8 *data, Py_ssize_t size) {
  return run(decode_jpeg, image, state, data, size);
}

int ImagingJpegEncode(Imaging image, ImagingCodecState state, UINT8 *data, int size) {
  return run(encode_jpeg, image, state, data, size);
}
