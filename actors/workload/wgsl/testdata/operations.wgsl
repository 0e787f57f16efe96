// Every operation of the language on every pair of 32 numbers: the results that drivers are known to disagree about.
//! dispatch main 16 1 1
@group(0) @binding(0) var<storage, read> numbers: array<u32, 32>;
@group(0) @binding(1) var<storage, read_write> results: array<u32, 49152>;

@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  let a = numbers[id.x / 32];
  let b = numbers[id.x % 32];
  let c = i32(a);
  let d = i32(b);
  results[id.x * 48 + 0] = a + b;
  results[id.x * 48 + 1] = a - b;
  results[id.x * 48 + 2] = a * b;
  results[id.x * 48 + 3] = a / b;
  results[id.x * 48 + 4] = a % b;
  results[id.x * 48 + 5] = a & b;
  results[id.x * 48 + 6] = a | b;
  results[id.x * 48 + 7] = a ^ b;
  results[id.x * 48 + 8] = a << b;
  results[id.x * 48 + 9] = a >> b;
  results[id.x * 48 + 10] = ~a;
  results[id.x * 48 + 11] = min(a, b);
  results[id.x * 48 + 12] = max(a, b);
  results[id.x * 48 + 13] = clamp(a, min(b, 77), max(b, 77));
  results[id.x * 48 + 14] = abs(a);
  results[id.x * 48 + 15] = select(a, b, a < b);
  results[id.x * 48 + 16] = countOneBits(a);
  results[id.x * 48 + 17] = countLeadingZeros(a);
  results[id.x * 48 + 18] = countTrailingZeros(a);
  results[id.x * 48 + 19] = firstLeadingBit(a);
  results[id.x * 48 + 20] = extractBits(a, b, 9);
  results[id.x * 48 + 21] = extractBits(a, 3, b);
  results[id.x * 48 + 22] = dot4U8Packed(a, b);
  results[id.x * 48 + 23] = select(0u, 1u, a <= b) + select(0u, 2u, a == b) + select(0u, 4u, a != b) + select(0u, 8u, a > b) + select(0u, 16u, a >= b);
  results[id.x * 48 + 24] = u32(c + d);
  results[id.x * 48 + 25] = u32(c - d);
  results[id.x * 48 + 26] = u32(c * d);
  results[id.x * 48 + 27] = u32(c / d);
  results[id.x * 48 + 28] = u32(c % d);
  results[id.x * 48 + 29] = u32(c & d);
  results[id.x * 48 + 30] = u32(c | d);
  results[id.x * 48 + 31] = u32(c ^ d);
  results[id.x * 48 + 32] = u32(c << b);
  results[id.x * 48 + 33] = u32(c >> b);
  results[id.x * 48 + 34] = u32(-c);
  results[id.x * 48 + 35] = u32(min(c, d));
  results[id.x * 48 + 36] = u32(max(c, d));
  results[id.x * 48 + 37] = u32(clamp(c, min(d, -7), max(d, -7)));
  results[id.x * 48 + 38] = u32(abs(c));
  results[id.x * 48 + 39] = u32(select(c, d, c < d));
  results[id.x * 48 + 40] = u32(countOneBits(c));
  results[id.x * 48 + 41] = u32(countLeadingZeros(c));
  results[id.x * 48 + 42] = u32(countTrailingZeros(c));
  results[id.x * 48 + 43] = u32(firstLeadingBit(c));
  results[id.x * 48 + 44] = u32(extractBits(c, b, 9));
  results[id.x * 48 + 45] = u32(extractBits(c, 3, b));
  results[id.x * 48 + 46] = u32(dot4I8Packed(a, b));
  results[id.x * 48 + 47] = u32(select(0, 1, c <= d) + select(0, 2, c == d) + select(0, 4, c > d) + select(0, 8, c >= d));
}
