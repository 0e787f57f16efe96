package shader

import (
	"slices"
	"strings"
)

// A routine is a WGSL helper function for the generated kernel. Kernels cannot use floating point,
// so a float32 is represented by its bits and IEEE 754 arithmetic is emulated with integers,
// rounding half to even. The text of a routine, including its name, is part of the module's hash
// and must not change.
type routine struct{ name, text string }

// routines lists the helper functions. Each may call only those before it.
var routines = []routine{
	// digits returns the 24-bit significand, including the implicit leading bit.
	{"digits", `fn digits(x: u32) -> u32 {
  return (x & 0x7fffff) | select(0u, 0x800000u, (x & 0x7f800000) != 0);
}`},
	// joined rounds m * 2^(e - 158) to a float32 with the given sign. The lowest bit of m is a
	// sticky bit, set if nonzero bits were discarded.
	{"joined", `fn joined(sign: u32, e: i32, m: u32) -> u32 {
  if (m == 0) { return sign; }
  let zeros = countLeadingZeros(m);
  var all = m << zeros;
  let top = e - i32(zeros);
  if (top > 254) { return sign | 0x7f800000; }
  var head = 0u;
  if (top > 0) {
    head = u32(top - 1) << 23;
  } else {
    let less = u32(min(1 - top, 31));
    all = (all >> less) | select(0u, 1u, (all << (32 - less)) != 0);
  }
  let kept = all >> 8;
  return sign | (head + kept + select(0u, 1u, (all & 0xff) + (kept & 1) > 0x80));
}`},
	{"number", `fn number(n: i32) -> u32 {
  return joined(u32(n) & 0x80000000, 158, u32(abs(n)));
}`},
	{"sum", `fn sum(a: u32, b: u32) -> u32 {
  let second = (b & 0x7fffffff) > (a & 0x7fffffff);
  let x = select(a, b, second);
  let y = select(b, a, second);
  if ((x & 0x7f800000) == 0x7f800000) { return select(x, 0x7fc00000, (x ^ y) == 0x80000000); }
  let e = max((x >> 23) & 255, 1);
  let less = min(e - max((y >> 23) & 255, 1), 31);
  let small = digits(y) << 6;
  var moved = small >> less;
  if (moved << less != small) { moved |= 1; }
  let large = digits(x) << 6;
  let all = select(large + moved, large - moved, (x ^ y) >= 0x80000000);
  if (all == 0) { return x & y & 0x80000000; }
  return joined(x & 0x80000000, i32(e) + 2, all);
}`},
	{"exponent", `fn exponent(x: u32) -> i32 {
  return i32(max((x >> 23) & 255, 1)) + 8 - i32(countLeadingZeros(digits(x)));
}`},
	{"product", `fn product(a: u32, b: u32) -> u32 {
  let sign = (a ^ b) & 0x80000000;
  let x = a & 0x7fffffff;
  let y = b & 0x7fffffff;
  if (max(x, y) >= 0x7f800000) { return select(sign | 0x7f800000, 0x7fc00000, max(x, y) > 0x7f800000 || min(x, y) == 0); }
  if (min(x, y) == 0) { return sign; }
  let p = digits(x) << countLeadingZeros(digits(x));
  let q = digits(y) << countLeadingZeros(digits(y));
  let one = (p >> 16) * (q & 0xffff);
  let two = (p & 0xffff) * (q >> 16);
  let low = (p & 0xffff) * (q & 0xffff);
  let middle = (one & 0xffff) + (two & 0xffff) + (low >> 16);
  let high = (p >> 16) * (q >> 16) + (one >> 16) + (two >> 16) + (middle >> 16);
  return joined(sign, exponent(x) + exponent(y) - 126, high | select(0u, 1u, ((middle | low) & 0xffff) != 0));
}`},
	{"quotient", `fn quotient(a: u32, b: u32) -> u32 {
  let sign = (a ^ b) & 0x80000000;
  let x = a & 0x7fffffff;
  let y = b & 0x7fffffff;
  if (max(x, y) > 0x7f800000 || (x == y && (x == 0 || x == 0x7f800000))) { return 0x7fc00000; }
  if (x == 0 || y == 0x7f800000) { return sign; }
  if (y == 0 || x == 0x7f800000) { return sign | 0x7f800000; }
  let by = (digits(y) << countLeadingZeros(digits(y))) >> 8;
  var rest = (digits(x) << countLeadingZeros(digits(x))) >> 8;
  var all = rest / by;
  rest %= by;
  for (var k = 0u; k < 5; k++) {
    rest <<= 6;
    all = (all << 6) | (rest / by);
    rest %= by;
  }
  return joined(sign, exponent(x) - exponent(y) + 128, all | select(0u, 1u, rest != 0));
}`},
	{"less", `fn less(a: u32, b: u32) -> bool {
  let x = i32(a & 0x7fffffff);
  let y = i32(b & 0x7fffffff);
  return select(x, -x, a >= 0x80000000) < select(y, -y, b >= 0x80000000) && max(x, y) <= 0x7f800000;
}`},
	{"least", `fn least(a: u32, b: u32) -> u32 {
  return select(a, b, less(b, a));
}`},
	{"most", `fn most(a: u32, b: u32) -> u32 {
  return select(a, b, less(a, b));
}`},
	// minimum and maximum return NaN if either argument is NaN.
	{"minimum", `fn minimum(a: u32, b: u32) -> u32 {
  return select(least(a, b), b, (b & 0x7fffffff) > 0x7f800000);
}`},
	{"maximum", `fn maximum(a: u32, b: u32) -> u32 {
  return select(most(a, b), b, (b & 0x7fffffff) > 0x7f800000);
}`},
	// whole rounds to the nearest integer, and returns 0 for NaN. It saturates at a magnitude of
	// 2^23, which is harmless because callers clamp to a smaller range.
	{"whole", `fn whole(a: u32) -> i32 {
  let e = (a >> 23) & 255;
  if (e < 126 || (a & 0x7fffffff) > 0x7f800000) { return 0; }
  var n = 0x800000u;
  if (e < 150) {
    let cut = digits(a) << (e - 118);
    n = digits(a) >> (150 - e);
    n += select(0u, 1u, cut > 0x80000000 - (n & 1));
  }
  return select(i32(n), -i32(n), a >= 0x80000000);
}`},
	{"rounded", `fn rounded(a: u32) -> u32 {
  if (((a >> 23) & 255) >= 150) { return a; }
  return (a & 0x80000000) | number(abs(whole(a)));
}`},
	// scaled computes whole(product(number(n), by)), where by is a positive normal number.
	{"scaled", `fn scaled(n: i32, by: u32) -> i32 {
  let size = u32(abs(n));
  if (size == 0) { return 0; }
  let zeros = countLeadingZeros(size);
  let all = size << zeros;
  let x = (all >> 8) + select(0u, 1u, (all & 0xff) + ((all >> 8) & 1) > 0x80);
  let y = (by & 0x7fffff) | 0x800000;
  let low = (x & 0xfff) * (y & 0xfff);
  let middle = (x >> 12) * (y & 0xfff) + (x & 0xfff) * (y >> 12) + (low >> 12);
  let high = (x >> 12) * (y >> 12) + (middle >> 12);
  let rest = (middle << 20) | ((low & 0xfff) << 8);
  let short = 1 - (high >> 23);
  let p = (high << short) | ((rest >> 31) & short);
  let q = p + select(0u, 1u, (rest << short) > 0x80000000 - (p & 1));
  let down = 118 + i32(zeros + short) - i32(by >> 23);
  if (down > 24) { return 0; }
  var r = 0x800000u;
  if (down > 0) {
    r = q >> u32(down);
    r += select(0u, 1u, (q << u32(32 - down)) > 0x80000000 - (r & 1));
  }
  return select(i32(r), -i32(r), n < 0);
}`},
	// found returns how many of 255 sorted thresholds, stored in the weights at offset at, are less
	// than or equal to a. If a is NaN, it returns the argument none.
	{"found", `fn found(a: u32, at: u32, none: i32) -> i32 {
  if ((a & 0x7fffffff) > 0x7f800000) { return none; }
  let key = select(i32(a), -i32(a & 0x7fffffff), a >= 0x80000000);
  var n = 0u;
  for (var k = 0u; k < 8; k++) {
    let more = n + (128u >> k);
    if (key >= i32(w[at + more - 1])) { n = more; }
  }
  return i32(n);
}`},
	// quarter requantises a sum to a byte, and four packs four such bytes into a word. The four
	// biases are stored in the weights at offset at, followed by the four scales.
	{"quarter", `fn quarter(n: i32, at: u32, rise: i32) -> u32 {
  return u32(clamp(scaled(n + i32(w[at]), w[at + 4]) + rise, -128, 127)) & 0xff;
}`},
	{"four", `fn four(a: i32, b: i32, c: i32, d: i32, at: u32, rise: i32) -> u32 {
  return quarter(a, at, rise) | (quarter(b, at + 1, rise) << 8) | (quarter(c, at + 2, rise) << 16) | (quarter(d, at + 3, rise) << 24);
}`},
	// byte returns one of the four bytes of a word, sign-extended.
	{"byte", `fn byte(all: u32, i: u32) -> i32 {
  return i32(all << (24 - 8 * (i % 4))) >> 24;
}`},
}

// withRoutines returns the definitions of the routines that text calls, directly or indirectly.
func withRoutines(text string) string {
	var all []string
	for _, r := range slices.Backward(routines) {
		if calls(text, r.name) {
			all = append(all, r.text)
			text += r.text[strings.IndexByte(r.text, '{'):]
		}
	}
	var out strings.Builder
	for _, definition := range slices.Backward(all) {
		out.WriteString(definition + "\n")
	}
	return out.String()
}

func calls(text, name string) bool {
	for at := 0; ; {
		i := strings.Index(text[at:], name+"(")
		if i < 0 {
			return false
		}
		if at += i; at == 0 || !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_", rune(text[at-1])) {
			return true
		}
		at++
	}
}
