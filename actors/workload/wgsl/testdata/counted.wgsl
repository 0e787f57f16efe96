//! dispatch main 1024 1 1
@group(0) @binding(0) var<storage, read> first: array<u32, 1>;
@group(0) @binding(1) var<storage, read_write> count: array<atomic<u32>, 1>;

@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  let n = first[0] + id.x;
  var prime = n == 2 || ((n & 1) == 1 && n > 1);
  for (var d = 3u; d < 1024u; d += 2u) {
    if (d * d > n) { break; }
    if (n % d == 0) { prime = false; break; }
  }
  if (prime) { atomicAdd(&count[0], 1u); }
}
