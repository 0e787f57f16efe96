// This is bcryptprimitives.dll for a Wine that lacks it, as version 8.0 does. The Go runtime gets its
// random numbers from there.

// SystemFunction036 is the exported name of RtlGenRandom.
__declspec(dllimport) unsigned char SystemFunction036(void *buffer, unsigned long size);

__declspec(dllexport) int ProcessPrng(void *buffer, unsigned long long size) {
  return size <= 0xffffffff && SystemFunction036(buffer, (unsigned long)size);
}
