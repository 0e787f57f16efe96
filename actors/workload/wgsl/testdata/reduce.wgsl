//! dispatch main 98 1 1
//! dispatch join 1 1 1
// The sum of 100,000 numbers. A workgroup adds 1,024 of them, and one invocation of it writes what they are together.
@group(0) @binding(0) var<storage, read> numbers: array<u32, 100000>;
@group(0) @binding(1) var<storage, read_write> sums: array<u32, 98>;
@group(0) @binding(2) var<storage, read_write> total: array<u32, 1>;
var<workgroup> part: array<u32, 256>;

@compute @workgroup_size(256)
fn main(@builtin(workgroup_id) group: vec3<u32>, @builtin(local_invocation_index) i: u32) {
  for (var k = 0u; k < 4; k++) {
    let at = group.x * 1024 + k * 256 + i;
    if (at < 100000) { part[i] += numbers[at]; }
  }
  workgroupBarrier();
  if (i < 64) { part[i] += part[i + 64] + part[i + 128] + part[i + 192]; }
  workgroupBarrier();
  if (i < 16) { part[i] += part[i + 16] + part[i + 32] + part[i + 48]; }
  workgroupBarrier();
  if (i > 0) { return; }
  for (var k = 1u; k < 16; k++) { part[0] += part[k]; }
  sums[group.x] = part[0];
}

@compute @workgroup_size(98)
fn join(@builtin(local_invocation_index) i: u32) {
  part[i] = sums[i];
  workgroupBarrier();
  if (i == 0) {
    for (var k = 0u; k < 98; k++) { total[0] += part[k]; }
  }
}
