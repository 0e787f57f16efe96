//! dispatch main 16 16 1
// The product of matmul.wgsl. A workgroup fetches what it needs of A and B once, in tiles of 16 rows and 64 bytes.
@group(0) @binding(0) var<storage, read> a: array<u32, 16384>;
@group(0) @binding(1) var<storage, read> b: array<u32, 16384>;
@group(0) @binding(2) var<storage, read_write> c: array<i32, 65536>;
var<workgroup> rows: array<u32, 256>;
var<workgroup> columns: array<u32, 256>;

@compute @workgroup_size(16, 16)
fn main(@builtin(global_invocation_id) id: vec3<u32>, @builtin(local_invocation_id) at: vec3<u32>, @builtin(workgroup_id) tile: vec3<u32>) {
  var sum = 0;
  for (var from = 0u; from < 64u; from += 16u) {
    rows[at.y * 16 + at.x] = a[id.y * 64 + from + at.x];
    columns[at.y * 16 + at.x] = b[(tile.x * 16 + at.y) * 64 + from + at.x];
    workgroupBarrier();
    for (var k = 0u; k < 16u; k++) {
      sum += dot4I8Packed(rows[at.y * 16 + k], columns[at.x * 16 + k]);
    }
    workgroupBarrier();
  }
  c[id.y * 256 + id.x] = sum;
}
